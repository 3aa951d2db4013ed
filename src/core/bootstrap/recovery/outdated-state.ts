/**
 * Handles a cohort that resumes from outdated state on its voters' disks. Either the deployment was recovered
 * while the voters were down, or their disks were rolled back.
 *
 * - R3: A leader that is elected with state from an earlier agent run checks the directory before it leads.
 *   If the cohort was recovered, the leader needs a voter that has kept the quorum (R4).
 * - R6: If the directory has a newer spec of the same lineage, most voters' disks were rolled back. That spec
 *   is applied again.
 * - R8: A node with newer state than most voters asks the leader to start a new epoch, which outranks all
 *   earlier state.
 */
import { lacksDeclared } from "../../../model/cohort/ancestry.ts";
import { isDescendant, type CohortRecord } from "../../../model/cohort/cohort-record.ts";
import { deploymentOf } from "../../../model/ids.ts";
import type { RecoveryContext } from "./context.ts";
import type { QuorumRecovery } from "./quorum-recovery.ts";
import type { LocalCohortState, Member, RecoveryInput } from "./protocol.ts";
import { mayWin } from "./voter-responses.ts";
import {
  asDescendant,
  holdAfter,
  outranks,
  retryMaxMs,
  retryMinMs,
  type LineageMerger,
} from "./lineage-merge.ts";

type InputOf<Kind extends RecoveryInput["kind"]> = Extract<RecoveryInput, { readonly kind: Kind }>;

/** Time that an elected leader waits for contact with the fleet before it leads with its local state. */
const fleetContactTimeoutMs = 2_000;

export class OutdatedStateHandler {
  readonly #context: RecoveryContext;
  readonly #quorumRecovery: QuorumRecovery;
  readonly #merger: LineageMerger;

  constructor(parts: {
    readonly context: RecoveryContext;
    readonly quorumRecovery: QuorumRecovery;
    readonly merger: LineageMerger;
  }) {
    this.#context = parts.context;
    this.#quorumRecovery = parts.quorumRecovery;
    this.#merger = parts.merger;
  }

  /** Checks the directory before a member that was loaded from disk may lead (rule R3). */
  elected(election: InputOf<"elected">, pauseMs = retryMinMs): void {
    const { request, group, serial } = election;
    const respond = (mayLead: boolean): void => this.#context.emit({ kind: "may-lead", request, mayLead });
    const send = this.#context.requesterFor(group, (error) => {
      this.#context.emitEvent({ kind: "failed", at: "confirming", group, error });
      respond(true);
    });
    send({ kind: "meet-fleet", withinMs: fleetContactTimeoutMs }, () =>
      send({ kind: "look-up", deployment: deploymentOf(group) }, ({ member }, { record }) => {
        if (member?.serial !== serial || !member.isLeader) return respond(false);
        if (record === undefined || this.#mayLead(member, record)) return respond(true);
        const descendant = asDescendant(record, group, member);
        send(
          { kind: "poll", cohort: { group, voters: member.voters }, descendant },
          (_here, { responses }) => {
            if (mayWin(responses)) return respond(true);
            this.#merger.merge(group, record);
            // The merge keeps this member if a voter that was silent proves the quorum, so check again.
            this.#context.after(pauseMs, () => this.elected(election, Math.min(2 * pauseMs, retryMaxMs)));
          },
        );
      }),
    );
  }

  #mayLead(member: Member, living: CohortRecord): boolean {
    const { record, newest } = member;
    if (living.group === record.group && newest !== undefined && lacksDeclared(newest, living)) {
      this.#context.emitEvent({ kind: "reminded", record: living });
      if (member.isLeader) this.#reapplySpec(member, living);
    }
    if (!isDescendant(living, record.group)) return true;
    // The previous leader appended an entry that raises the epoch above the recovered cohort's, and then
    // stopped leading. This leader will commit that entry.
    return newest !== undefined && outranks(newest, living);
  }

  /** R6: applies the cohort record's spec, and retries for as long as the local Raft member leads. */
  #reapplySpec(member: Member, record: CohortRecord): void {
    const { group, version } = record;
    const resume = (here: LocalCohortState): void => {
      if (here.member?.serial === member.serial && here.member.isLeader) this.#reapplySpec(member, record);
    };
    const again = (): void => this.#context.after(retryMinMs, () => send({ kind: "look" }, resume));
    const send = this.#context.requesterFor(group, again);
    send(
      { kind: "remind", record, requestId: `remind/${group.slice(-12)}/${version}` },
      (_here, { reply }) => {
        if (reply === "forgotten") this.#quorumRecovery.recoverIfForgotten(record);
        if (reply !== "taken") again();
      },
    );
  }

  /**
   * Asks the leader to start a new epoch, because most voters have lost state that this member has (rule R8).
   * Retries with backoff.
   */
  overruled(overruled: InputOf<"overruled">, pauseMs = retryMinMs): void {
    const { cohort, epoch } = overruled;
    const again = (): void => {
      if (2 * pauseMs < retryMaxMs)
        this.#context.after(pauseMs, () => this.overruled(overruled, 2 * pauseMs));
    };
    const send = this.#context.requesterFor(cohort.group, again);
    send({ kind: "ask-leader", of: cohort, ...newEpochAfter(epoch) }, (_here, { reply }) => {
      if (reply === "forgotten") this.#quorumRecovery.recoverIfForgotten(cohort);
      if (reply !== "taken") again();
    });
  }

  /**
   * Asks the leader to start a new epoch (rule R8), on a node that has a promise but no Raft member. The
   * request is harmless if that leader was deposed, because a deposed leader cannot commit. If the request is
   * lost, the next scan for stale state repeats it.
   */
  outranked({ leader, cohort: { group, epoch } }: InputOf<"outranked">): void {
    this.#context.emit({ kind: "tell-leader", leader, group, ...newEpochAfter(epoch) });
  }
}

function newEpochAfter(epoch: number) {
  return { requestId: `overruled/${epoch}`, change: holdAfter(epoch) };
}
