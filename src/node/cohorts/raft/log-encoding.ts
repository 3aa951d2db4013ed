/** The encoding of cohort commands and snapshots in the Raft log and on disk. */
import * as v from "valibot";
import type { CohortCommand } from "../../../core/cohort/log/commands.ts";
import type { VoterChange } from "../../../core/cohort/messages.ts";
import type { CohortState } from "../../../core/cohort/state.ts";
import { decodeState, encodeState } from "../../../core/cohort/state-codec.ts";
import type { ConsensusEffect, PersistEffect, ConsensusInput } from "../../../core/consensus/effect.ts";
import type { Entry, Snapshot, ConfChange, MemberChange } from "../../../core/consensus/entry.ts";
import type { CohortRecord } from "../../../model/cohort/cohort-record.ts";
import type { StoreWrite } from "../../../ports/store.ts";
import { cohortCommandSchema, cohortStateSchema } from "../../../wire/cohort/log-entries.ts";
import { decodeAs, encode } from "../../../wire/encoding/codec.ts";
import { fitted } from "../../../wire/encoding/fit.ts";

const proposalSchema = v.object({ proposal: v.number() });

/**
 * Decodes an entry's command. Returns undefined for Raft's internal entries, and throws for a command that
 * this release does not know.
 */
export function commandOf(entry: Entry): CohortCommand | undefined {
  if (entry.kind !== "normal" || entry.data.byteLength === 0) return undefined;
  return decodeAs(cohortCommandSchema, entry.data);
}

/** The frequent commands on which only the leader acts. A broadcast of each commit would double their messages. */
const routineKinds: ReadonlySet<CohortCommand["kind"]> = new Set([
  "award",
  "answer",
  "report",
  "break",
  "released",
]);

/** An exclusive deployment can stay without a leader for long, and then shows a follower's state, which must not lag. */
export function proposeInput(command: CohortCommand, state?: CohortState): ConsensusInput {
  const isExclusive = state?.spec.guarantee !== undefined || state?.spec.template.copies !== undefined;
  return {
    kind: "propose",
    data: encode(fitted(cohortCommandSchema, command)).slice(),
    skipsCommitBroadcast: routineKinds.has(command.kind) && !isExclusive,
  };
}

export function stateOf(snapshot: Snapshot): CohortState {
  return stateIn(snapshot.data);
}

export function stateIn(data: Uint8Array): CohortState {
  return decodeState(decodeAs(cohortStateSchema, data));
}

export function snapshotDataOf(state: CohortState): Uint8Array {
  return encode(fitted(cohortStateSchema, encodeState(state))).slice();
}

/** Returns the ID (`proposal`) that the cohort state machine gave to a proposal that Raft dropped. */
export function proposalOf(
  refused: Extract<ConsensusEffect, { kind: "proposal-dropped" }>["proposal"],
): number {
  return refused.kind === "propose"
    ? decodeAs(cohortCommandSchema, refused.data).proposal
    : decodeAs(proposalSchema, refused.change.context).proposal;
}

/**
 * Builds a Raft configuration change. The change carries the proposal's ID, so that it can be identified if
 * Raft drops it.
 */
export function confChangeOf(change: VoterChange, proposal: number): ConfChange {
  const changes: MemberChange[] = [
    ...change.addLearners.map((member): MemberChange => ({ kind: "add-learner", member })),
    ...change.promote.map((member): MemberChange => ({ kind: "add-voter", member })),
    ...change.remove.map((member): MemberChange => ({ kind: "remove", member })),
  ];
  return { transition: "auto", changes, context: encode({ proposal }).slice() };
}

/** Returns the store writes for a Raft persist effect. */
export function persistWrites(record: CohortRecord, effect: PersistEffect): readonly StoreWrite[] {
  const { group } = record;
  const { snapshot, discardTo, truncateFrom, entries, hardState } = effect;
  const writes: StoreWrite[] = [];
  if (snapshot !== undefined)
    writes.push({
      kind: "put",
      table: "snapshots",
      key: group,
      value: encode({ charter: record, snapshot }),
    });
  if (discardTo !== undefined) writes.push({ kind: "compact", group, throughIndex: discardTo });
  if (truncateFrom !== undefined) {
    const encoded = entries.map((entry) => encode(entry));
    writes.push({ kind: "append", group, firstIndex: truncateFrom, entries: encoded });
  }
  writes.push({ kind: "put", table: "hard-states", key: group, value: encode(hardState) });
  return writes;
}
