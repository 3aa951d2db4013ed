/**
 * The merge of a losing lineage into the winning one. A node of the losing lineage hands over its spec and
 * its running replicas, then deletes its Raft member. The cohort records decide which lineage wins, except
 * under R4, R5 and R7, where the leader makes its own cohort win with a new epoch. The rules are from
 * docs/internals/protocols/bootstrap.md:
 *
 * - R1: A spec is not dropped until it is in the log of the winning lineage's leader.
 * - R2: A replica keeps running until that leader decides whether to adopt the replica.
 * - R4: A cohort that has kept its quorum does not yield to a cohort that recovery created from it, unless the
 *   deployment has replicated volumes. Without a leader, the cohort waits for an election, or is recovered itself.
 * - R5: A tombstone ends only its own deployment and the predecessors of that deployment.
 * - R7: A cohort does not yield to a rival cohort if most of the rival's voters have lost their state.
 */
import { causeText } from "../../../model/causes/cause.ts";
import {
  branchOf,
  commonVersion,
  groupsBefore,
  isRelated,
  isSameOrSuccessor,
} from "../../../model/cohort/ancestry.ts";
import {
  compareCohortRecords,
  isDeposedBy,
  rankOfRecord,
  type CohortRecord,
} from "../../../model/cohort/cohort-record.ts";
import type { GroupId, NodeId } from "../../../model/ids.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { SendRequest, RecoveryContext } from "./context.ts";
import type { QuorumRecovery } from "./quorum-recovery.ts";
import { descendantsOf, type Descendant } from "./kept-quorum.ts";
import type {
  Hold,
  LocalCohortState,
  LineageChange,
  LineageState,
  Member,
  VoterResponse,
} from "./protocol.ts";
import { isForgottenBy, anyHasLeader, mayWin, countUnknownGroup } from "./voter-responses.ts";

export const retryMinMs = 500;
/** Maximum retry delay. The winning cohort may have no leader until a machine is repaired. */
export const retryMaxMs = 10_000;

/** One attempt to merge a group into the winning lineage. */
interface Round {
  readonly group: GroupId;
  readonly holding: CohortRecord;
  readonly send: SendRequest;
  /** Ends the attempt when nothing remains to be done for the group on this node. */
  readonly over: () => void;
  readonly again: () => void;
}

export class LineageMerger {
  readonly #context: RecoveryContext;
  readonly #quorumRecovery: QuorumRecovery;
  readonly #self: NodeId;
  /** Groups that still have to yield, each with the winner's cohort record. */
  readonly #yielding = new Map<GroupId, CohortRecord>();

  constructor(context: RecoveryContext, quorumRecovery: QuorumRecovery, self: NodeId) {
    this.#self = self;
    this.#context = context;
    this.#quorumRecovery = quorumRecovery;
  }

  /**
   * Starts a merge for a Raft group that has state on this node but is not the group that the cohort
   * record names.
   */
  merge(group: GroupId, holding: CohortRecord): void {
    const known = this.#yielding.get(group);
    if (known === undefined || compareCohortRecords(holding, known) > 0) this.#yielding.set(group, holding);
    if (known === undefined) this.#yield(group, retryMinMs);
  }

  /**
   * Hands this leader's state to the other leader of a cohort that disk rollbacks have split in two (rules L4
   * and R1). `next` receives whether the other leader accepted the state.
   */
  rejoin(here: LocalCohortState, holding: CohortRecord, next: (isTaken: boolean) => void): void {
    const { group } = holding;
    const end = (isTaken: boolean): void => {
      if (!isTaken) this.#context.emit({ kind: "stand", group, news: "holds" });
      next(isTaken);
    };
    this.#context.emit({ kind: "stand", group, news: "yields" });
    const send = this.#context.requesterFor(group, () => end(false));
    this.#handOver({ send, holding }, here, (_now, isTaken) => end(isTaken));
  }

  #requesterFor(group: GroupId, failed: () => void): SendRequest {
    return this.#context.requesterFor(group, (error) => {
      this.#context.emitEvent({ kind: "failed", at: "yielding", group, error });
      failed();
    });
  }

  #yield(group: GroupId, pauseMs: number): void {
    const holding = this.#yielding.get(group);
    if (holding === undefined) return;
    const over = (): void => void this.#yielding.delete(group);
    const again = (): void =>
      this.#context.after(pauseMs, () => this.#yield(group, Math.min(2 * pauseMs, retryMaxMs)));
    const sendToAny = this.#requesterFor(group, again);
    sendToAny({ kind: "look" }, (first) => {
      const send: SendRequest = (request, next) =>
        sendToAny(request, (here, response) => (isOutdated(first, here) ? again() : next(here, response)));
      this.#begin({ group, holding, send, over, again }, first);
    });
  }

  #begin(round: Round, here: LocalCohortState): void {
    const { group, holding, send, over, again } = round;
    const { member } = here;
    if (hasWon(here, holding)) {
      this.#context.emit({ kind: "stand", group, news: "holds" });
      return over();
    }
    const isRecovered = asDescendant(holding, group, member) !== undefined;
    // During the handover, the winner was replaced by a tombstone that does not end this cohort (rule R5), or by a
    // descendant of this cohort (rule R4). Only an active leader can outrank either.
    const mayOutrank = isRecovered || (holding.deleted && isActiveAndUnrelated(member, holding));
    if (member?.isYielding === true && mayOutrank) {
      this.#context.emit({ kind: "stand", group, news: "holds" });
      return again();
    }
    if (member?.isCurrentLeader !== true) return this.#pollOwnVoters(round, here);
    // This leader never lost its quorum, so it does not yield to a cohort that recovery created from the
    // local cohort (rule R4).
    if (isRecovered) return this.#hold(round, member);
    const stepDown = (now: LocalCohortState): void => {
      this.#context.emit({ kind: "stand", group, news: "yields" });
      this.#pollOwnVoters(round, now);
    };
    if (!isActiveAndUnrelated(member, holding)) return stepDown(here);
    if (holding.deleted) return this.#hold(round, member);
    // The winner may be the stale record of a deployment whose tombstone is gone (rule R7).
    send({ kind: "poll", cohort: holding }, (now, { responses }) => {
      if (hasWon(now, holding)) again();
      else if (isForgottenBy(responses)) this.#holdUnlessOvertaken(round);
      else stepDown(now);
    });
  }

  /** If the cohort still has a leader, or has kept its quorum until a moment ago, its next leader decides. */
  #pollOwnVoters(round: Round, { member, cohortRefs }: LocalCohortState): void {
    const { group, holding, send, again } = round;
    const voters = member?.voters ?? cohortRefs[0]?.voters ?? [];
    const descendant = asDescendant(holding, group, member);
    send({ kind: "poll", cohort: { group, voters }, descendant }, (now, { responses }) => {
      // R5: if both sides have deleted the deployment, only one tombstone remains, and this member may have missed
      // the other. The only trace of that deletion is a voter on this side that has dropped its member. While this
      // node was off, a voter that is now silent may also have accepted the deletion.
      const mayHaveDropped = (response: VoterResponse | undefined): boolean =>
        response === "unknown-group" || (response === "silent" && member?.hasHadLeader === false);
      const mayBeDeleted =
        descendant?.deleted === true &&
        voters.some((voter, at) => mayHaveDropped(responses[at]) && !isOnSideOf(holding, voter));
      // A majority includes a voter of this side, so the merge has already ended, perhaps long ago.
      const isGivenUp = descendant !== undefined && isForgottenBy(responses);
      const hasKeptQuorum = responses[voters.indexOf(this.#self)] === "kept-quorum";
      if (hasKeptQuorum && !anyHasLeader(responses) && !mayBeDeleted && !isGivenUp)
        return this.#recoverAbove(round);
      if (mayWin(responses) && !isGivenUp) return again();
      // Only the other voters can confirm that this cohort was deleted too. Otherwise the member keeps its data
      // for a later leader (rule R5).
      const mayLeadAgain = countUnknownGroup(responses) < voters.length / 2;
      if (!holding.deleted || !mayLeadAgain || !isActiveAndUnrelated(now.member, holding))
        return this.#yieldToWinner(round, now);
      if (now.isRunning && !hasWon(now, holding))
        this.#context.emit({ kind: "release", group, reason: causeText("lineage-deleted") });
      again();
    });
  }

  /**
   * R4: a voter on the other side has dropped its member, so the loss of one more voter can prevent an election.
   * The local cohort then wins by a recovery, unless one has already taken place.
   */
  #recoverAbove({ group, holding, send, again }: Round): void {
    send({ kind: "look-up", deployment: holding.deployment }, (here, { record: living = holding }) => {
      const state = here.member?.applied;
      if (living.group !== group && compareCohortRecords(living, holding) > 0) this.merge(group, living);
      const isUnchanged = living.group === holding.group && living.deleted === holding.deleted;
      if (state !== undefined && isUnchanged && !hasWon(here, holding)) {
        const contest = { record: state.record, hold: holdAbove(holding, state) };
        this.#quorumRecovery.recoverIfForgotten({ deployment: holding.deployment, group, contest });
      }
      again();
    });
  }

  #yieldToWinner(round: Round, here: LocalCohortState): void {
    const { group, holding, again } = round;
    // L1: while this node waited for a response, its cohort may have elected a leader and won.
    if (hasWon(here, holding)) return again();
    if (!holding.deleted && isRelatedHere(group, here, holding))
      return this.#handOver(round, here, (now, isTaken) => {
        if (hasWon(now, holding)) again();
        else if (isTaken) this.#leave(round, now);
        else this.#checkWinnerExists(round, now);
      });
    // The winner is deleted, or is unrelated and was created later. Either way a user deleted this
    // deployment, so the deployment's replicas stop (rules R2 and R5).
    this.#context.emit({ kind: "release", group, reason: causeText("lineage-deleted") });
    // After a restart, a member may not have applied a change that was acknowledged.
    const state = here.member?.newest ?? here.member?.applied;
    if (state !== undefined && hasDiscardedSpec(state, holding))
      this.#context.emitEvent({ kind: "declared-in-vain", spec: state.spec });
    this.#leave(round, here);
  }

  /** Sends the local spec and running replicas to the winning lineage's leader (rules R1 and R2). */
  #handOver(
    { send, holding }: Pick<Round, "send" | "holding">,
    here: LocalCohortState,
    next: (now: LocalCohortState, isTaken: boolean) => void,
  ): void {
    const sentVersion = versionIn(here);
    if (sentVersion === undefined && !here.isRunning) return next(here, true);
    send({ kind: "hand-over", to: holding }, (now, { reply }) => {
      if (reply === "forgotten") this.#quorumRecovery.recoverIfForgotten(holding);
      // The handover is incomplete if the local cohort accepted a newer spec while the request was in flight.
      const version = versionIn(now);
      next(now, reply === "taken" && (version === undefined || version === (sentVersion ?? 0)));
    });
  }

  #leave({ group, holding, over, again }: Round, { member }: LocalCohortState): void {
    if (member === undefined) return over();
    this.#context.emitEvent({ kind: "yielded", group, holding: holding.group });
    this.#requesterFor(group, again)({ kind: "drop", winner: holding }, over);
  }

  /**
   * R7: after a failed handover by this node's leader, checks whether the winner's voters still know their
   * cohort.
   */
  #checkWinnerExists(round: Round, here: LocalCohortState): void {
    const { holding, send, again } = round;
    if (here.member?.isYielding !== true) return again();
    send({ kind: "poll", cohort: holding }, (_now, { responses }) =>
      isForgottenBy(responses) ? this.#holdUnlessOvertaken(round) : again(),
    );
  }

  /**
   * Makes the local cohort win over the cohort in `holding`, whose voters no longer know it. If that cohort
   * is gone because it yielded to a third lineage, merges into the third lineage instead.
   */
  #holdUnlessOvertaken(round: Round): void {
    const { group, holding, send, again } = round;
    send({ kind: "look-up", deployment: holding.deployment }, ({ member }, { record: living }) => {
      const isOvertaken =
        living !== undefined && living.group !== group && isDeposedBy(living, rankOfRecord(holding));
      if (isOvertaken) this.merge(group, living);
      if (isOvertaken || member === undefined) return again();
      this.#context.emit({ kind: "stand", group, news: "holds" });
      this.#hold(round, member);
    });
  }

  /**
   * Proposes a new epoch so that the local cohort wins. Proposes the deletion instead if the deployment was
   * deleted in the rival lineage and the local spec has not changed since the lineages diverged.
   */
  #hold({ group, holding, send, over, again }: Round, { applied, record }: Member): void {
    if (holding.deleted && applied?.status !== "active") return over();
    const common = holding.ancestry?.line.find((one) => one.group === group)?.specVersion ?? 0;
    const isDeletedThere = holding.deleted && (applied?.specVersion ?? 0) <= common;
    this.#context.emitEvent({
      kind: isDeletedThere ? "deleted-elsewhere" : "holds",
      record,
      other: holding.group,
    });
    const change: LineageChange = isDeletedThere ? { kind: "delete" } : holdAbove(holding, applied);
    const requestId = `hold/${group.slice(-12)}/${holding.group.slice(-12)}/${holding.epoch}`;
    send({ kind: "propose", requestId, change }, (_now, { isTaken }) => (isTaken ? over() : again()));
  }
}

/** Returns true if a cohort with this state takes precedence over the cohort in `other`. */
export function outranks(state: LineageState, other: CohortRecord): boolean {
  return compareCohortRecords(state.record, other) > 0;
}

/**
 * Returns the cohort in `holding` if it was recovered from `group` and must give way to a quorum (rule R4). With
 * replicated volumes it need not, because a user has chosen its copy.
 */
export function asDescendant(
  holding: CohortRecord,
  group: GroupId,
  member: Member | undefined,
): Descendant | undefined {
  const state = member?.newest ?? member?.applied;
  if ([state?.spec, holding.declaration?.spec].some((spec) => spec?.template.copies !== undefined))
    return undefined;
  return descendantsOf(holding).find(({ ancestor }) => ancestor.group === group);
}

/** Starts from the higher of the two epochs, because the cohort in `holding` can take precedence even with a lower one. */
function holdAbove(holding: CohortRecord, applied: LineageState | undefined): Hold {
  const epoch = Math.max(holding.deleted ? epochAbove(holding) : holding.epoch, applied?.record.epoch ?? 0);
  return holdAfter(epoch);
}

export function holdAfter(epoch: number): Hold {
  return { kind: "hold", epoch: epoch + 1 };
}

/**
 * Returns the epoch that a cohort must exceed to outrank a tombstone. A user who has seen the tombstone may be
 * creating a cohort in that epoch.
 */
export function epochAbove(tombstone: { readonly epoch: number }): number {
  return tombstone.epoch + 1;
}

/**
 * Returns true if an attempt that began in the state `first` must start over. Its results apply neither to a new
 * Raft member, nor to a member that has found a leader, whose cohort may still win.
 */
function isOutdated({ member: first }: LocalCohortState, { member }: LocalCohortState): boolean {
  return member?.serial !== first?.serial || (first?.isLeaderless === true && member?.isLeaderless === false);
}

function isOnSideOf({ founder, voters }: CohortRecord, node: NodeId): boolean {
  return node === founder || voters.includes(node);
}

function isActiveAndUnrelated(member: Member | undefined, holding: CohortRecord): boolean {
  if (member?.applied?.status !== "active" || member.isUntouched) return false;
  return !isSameOrSuccessor(holding, member.applied.record);
}

/** Returns true if the local cohort's epoch has risen in the meantime, so that it outranks `holding`. */
function hasWon({ member, cohortRefs }: LocalCohortState, holding: CohortRecord): boolean {
  if (member?.applied !== undefined) return outranks(member.applied, holding);
  return cohortRefs.some((cohortRef) => !isDeposedBy(holding, cohortRef));
}

function isRelatedHere(
  group: GroupId,
  { member, cohortRefs: [own] }: LocalCohortState,
  holding: CohortRecord,
): boolean {
  const relations = member?.applied?.relations;
  const ancestry = relations ?? (own?.first === undefined ? undefined : { first: own.first, line: [] });
  const before = [...groupsBefore(relations), ...(own?.groupsBefore ?? [])];
  return isRelated({ group, ...omitUndefined({ ancestry, series: member?.record.series }) }, before, holding);
}

/**
 * Returns the spec version. Includes uncommitted entries, because they may still be acknowledged to a user.
 */
function versionIn({ member }: LocalCohortState): number | undefined {
  const state = member?.newest ?? member?.applied;
  return state === undefined ? undefined : branchOf(state).specVersion;
}

/**
 * Returns true if the local spec changed after the lineages diverged. A deletion in the rival lineage
 * discards that change.
 */
function hasDiscardedSpec(state: LineageState, { group, ancestry, priorLine = [] }: CohortRecord): boolean {
  const theirs = { group, specVersion: Infinity, line: [...priorLine, ...(ancestry?.line ?? [])] };
  return state.status === "active" && state.specVersion > commonVersion(branchOf(state), theirs);
}
