/**
 * Reports the acknowledged changes of a losing lineage that its handover does not carry (rule R1 in
 * docs/internals/protocols/bootstrap.md).
 */
import type { CohortState } from "../../core/cohort/state.ts";
import { waitingUpdate } from "../../core/cohort/versions/held-update.ts";
import { causeText } from "../../model/causes/cause.ts";
import {
  branchOf,
  commonVersion,
  groupsBefore,
  isRelated,
  isSameOrSuccessor,
  isSeriesKnown,
} from "../../model/cohort/ancestry.ts";
import type { Ancestor, CohortRecord } from "../../model/cohort/cohort-record.ts";
import { specChecksumOf, type LostChange } from "../../model/cohort/conflict.ts";
import type { HistoryEvent } from "../../model/cohort/event.ts";
import { isDeployment } from "../../model/deployment/workload.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { epochOf, type GroupId } from "../../model/ids.ts";
import { formatCohortName } from "../../model/storage/store.ts";
import type { LogFields } from "../../ports/logger.ts";
import { keepDiscarded, lostSpec, reportLost } from "./discarded-changes.ts";
import type { ProposingPorts } from "./propose.ts";
import { newestOf } from "./recovery-inputs.ts";
import { discardedSpecFields } from "./recovery-messages.ts";

/** Call before the member of `group` is dropped in favor of `winner`. */
export function reportUnmerged(ports: ProposingPorts, group: GroupId, winner: CohortRecord): void {
  const { cohortMembers, logger } = ports;
  const member = cohortMembers.get(group);
  const state = member && (newestOf(member) ?? member.state);
  if (member === undefined || state?.status !== "active" || winner.group === group) return;
  const warn = (text: string, fields: LogFields): void =>
    logger.warn(`conflict: ${text}`, { logCode: "discarded-by-conflict", ...fields });
  const deployment = deploymentName(state.spec);
  const isMerge = !winner.deleted && isRelated(member.record, groupsBefore(state.relations), winner);

  const { spec } = state;
  const held = waitingUpdate(state);
  if (isMerge) for (const lost of lostChanges(state)) reportLost(ports, spec, winner, lost);
  else if (isChangedAfterFork(state, member.record, winner)) {
    if (isDeployment(winner) && !winner.deleted) reportLost(ports, spec, winner, lostSpec(spec, 0));
    else keepDiscarded(ports, state);
  } else {
    if (held !== undefined)
      warn(
        "an update that was waiting for its dependencies on this side of a partition may have been discarded",
        discardedSpecFields(held.spec),
      );
    // The deletion cannot have known a request that was accepted by a lineage of which it has no record.
    const isLost = ({ kind, actor }: HistoryEvent): boolean =>
      kind === "held" ? held !== undefined : actor === "user" && (kind === "paused" || kind === "resumed");
    const { epoch = 0 } = state.history.findLast(isLost) ?? {};
    const isKnown = predecessorsOf(winner).some((one) => one.group === group);
    if (!isKnown && state.relations !== undefined && epoch >= epochOf(group)) keepDiscarded(ports, state);
  }

  if (!hasUnsharedWrites(state, winner, isMerge)) return;
  warn("the writes that a store accepted on this side of a partition or a recovery have been discarded", {
    deployment,
    cause: `${formatCohortName(winner)} continues without them`,
    next: "write the values again if you still need them",
  });
  keepDiscarded(ports, state);
}

/** Returns the open conflicts, the held update, and the last pause or resume. The winner skips those that it has. */
function lostChanges(state: CohortState): readonly LostChange[] {
  const deployment = deploymentName(state.spec);
  const lost = (state.conflicts ?? []).map((one): LostChange => {
    // The winner numbers its versions differently.
    const hasUndo = one.helps.some(({ kind }) => kind === "undo");
    return hasUndo ? { ...one, helps: [{ kind: "apply", deployment }] } : one;
  });
  const held = waitingUpdate(state);
  if (held !== undefined)
    lost.push({ ...lostSpec(held.spec, held.declaredMs), specChecksum: specChecksumOf(held.spec) });
  const isPaused = state.rollout?.isPaused === true;
  const steered = state.history.findLast(({ kind }) => kind === "paused" || kind === "resumed");
  if (steered?.actor !== "user" || isPaused !== (steered.kind === "paused")) return lost;
  const change = causeText("other-steering", { action: isPaused ? "pause" : "resume" });
  const helps = isPaused ? [] : [{ kind: "resume", deployment } as const];
  return [...lost, { atMs: steered.atMs, cause: causeText("change-discarded", { change }), helps, isPaused }];
}

/**
 * Returns true if the deletion that `winner` is, or follows, did not know this spec. A member that has only missed
 * the deletion of its own cohort has lost nothing. If the winner no longer remembers this lineage, every change since
 * the lineage's recovery counts.
 */
function isChangedAfterFork(state: CohortState, own: CohortRecord, winner: CohortRecord): boolean {
  const theirs = { group: winner.group, specVersion: Infinity, line: predecessorsOf(winner) };
  const common = commonVersion(branchOf(state), theirs);
  if (common > 0) return state.specVersion > common;
  if (winner.deleted && isSeriesKnown(winner) && !isSameOrSuccessor(winner, own)) return true;
  return state.specVersion > (state.relations?.line.at(-1)?.specVersion ?? Infinity);
}

/** Returns the earlier cohorts of the name. A later item overrides an earlier one of the same group. */
function predecessorsOf({ series = [], priorLine = [], ancestry }: CohortRecord): readonly Ancestor[] {
  return [
    ...series.map((group) => ({ group, specVersion: Infinity })),
    ...priorLine,
    ...(ancestry?.line ?? []),
  ];
}

/** Compares the lineages by the store's version instead of the spec's. Old stored records lack that version. */
function hasUnsharedWrites(
  { group, store, relations }: CohortState,
  winner: CohortRecord,
  isMerge: boolean,
): boolean {
  if (store === undefined) return false;
  const byStore = (line: readonly Ancestor[] = []): readonly Ancestor[] =>
    line.map((one) => ({ group: one.group, specVersion: one.storeVersion ?? Infinity }));
  const own = { group, specVersion: store.version, line: byStore(relations?.line) };
  const theirs = { group: winner.group, specVersion: Infinity, line: byStore(predecessorsOf(winner)) };
  const common = commonVersion(own, theirs);
  // Without a common lineage, a member may merely have missed a deletion.
  return store.version > common && (common > 0 || isMerge);
}
