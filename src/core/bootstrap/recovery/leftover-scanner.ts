/**
 * Periodic garbage collection of this node's stale Raft members and promises. They belong to cohorts that
 * were deleted, were superseded, or continued without this node. A scan checks Raft members first, then
 * promises. The scan sends one request at a time and applies the decisions of leftovers.ts.
 *
 * The numbered rules are in docs/internals/protocols/bootstrap.md.
 */
import { causeText } from "../../../model/causes/cause.ts";
import { defined, unreachable } from "../../../model/assert.ts";
import { isTombstoneOf } from "../../../model/cohort/ancestry.ts";
import type { CohortRecord } from "../../../model/cohort/cohort-record.ts";
import type { GroupId, NodeId } from "../../../model/ids.ts";
import type { CohortRef } from "../../../model/cohort/promise.ts";
import type { SendRequest, RecoveryContext } from "./context.ts";
import type { QuorumRecovery } from "./quorum-recovery.ts";
import {
  isRemovedFromCohort,
  isFailedBootstrap,
  isUnpublished,
  isUnrecorded,
  judgeMember,
  mayBeForgotten,
  mayHaveEnded,
  StalePromiseTracker,
  type LookedUp,
} from "./leftovers.ts";
import type { Member, Survey } from "./protocol.ts";
import type { LineageMerger } from "./lineage-merge.ts";
import { isForgottenBy, anyHasLeader, countUnknownGroup } from "./voter-responses.ts";

/** Batch size: the maximum number of entries that one scan takes from each list passed to `#batchOf`. */
const lookUpsMax = 16;
export const scanIntervalMs = 10_000;
/** Time to reach the fleet after a start. The delay is shorter than that of a restarted voter's first vote. */
const startupCheckMs = 500;

type Phase = "former-voters" | "members" | "promises";

export class LeftoverScanner {
  readonly #context: RecoveryContext;
  readonly #quorumRecovery: QuorumRecovery;
  readonly #merger: LineageMerger;
  readonly #self: NodeId;
  readonly #cohortRefs = new StalePromiseTracker();
  #turn = 0;
  /**
   * The scan phase to run when the pending survey arrives. A survey is the driver's list of local Raft
   * members and promises.
   */
  #awaited: Phase | undefined;
  /** The remaining steps of this scan. Each step sends a request and ends by calling `#next`. */
  #steps: (() => void)[] = [];
  /** The leaders outside this scan's batch. */
  #unchecked: Survey["members"][number][] = [];

  constructor(
    parts: {
      readonly context: RecoveryContext;
      readonly quorumRecovery: QuorumRecovery;
      readonly merger: LineageMerger;
    },
    self: NodeId,
  ) {
    this.#context = parts.context;
    this.#quorumRecovery = parts.quorumRecovery;
    this.#merger = parts.merger;
    this.#self = self;
  }

  start(): void {
    this.#context.after(startupCheckMs, () => this.#survey("former-voters"));
  }

  /** Ends the current scan and schedules the next one. */
  #scheduleNextScan(delayMs = scanIntervalMs): void {
    this.#steps = [];
    this.#context.after(delayMs, () => {
      this.#turn += 1;
      this.#survey("members");
    });
  }

  surveyed(survey: Survey): void {
    const awaited = this.#awaited;
    if (awaited === undefined) return;
    this.#awaited = undefined;
    if (awaited === "former-voters") this.#steps = this.#stepsForFormerVoters(survey);
    else this.#steps = awaited === "members" ? this.#stepsForMembers(survey) : this.#stepsForPromises(survey);
    this.#next();
  }

  #survey(purpose: Phase): void {
    this.#awaited = purpose;
    this.#context.emit({ kind: "survey" });
  }

  #next(): void {
    this.#steps.shift()?.();
  }

  /** Returns a request function for `group`. A failed request ends the scan. */
  #requesterFor(group: GroupId): SendRequest {
    return this.#context.requesterFor(group, (error) => {
      this.#context.emitEvent({ kind: "failed", at: "leftovers", group, error });
      this.#scheduleNextScan();
    });
  }

  /** L6: drops the members that their cohorts have removed, before two of them can elect a leader. */
  #stepsForFormerVoters({ members }: Survey): (() => void)[] {
    const check = (member: Member, living: CohortRecord | undefined): void =>
      judgeMember(member, living, this.#self) === "ask-leader" ? this.#judge(member, living) : this.#next();
    return [
      ...members.filter(({ isLeaderless }) => isLeaderless).map((kept) => () => this.#lookUp(kept, check)),
      () => this.#scheduleNextScan(scanIntervalMs - startupCheckMs),
    ];
  }

  #stepsForMembers({ members, promised }: Survey): (() => void)[] {
    // Every Raft member without a leader is checked, because it may be stale. A cohort with a leader is
    // checked only by that leader, in batches.
    const leaderless = members.filter(({ isLeaderless }) => isLeaderless);
    const leaders = members.filter(({ isLeader }) => isLeader);
    const leading = this.#batchOf(leaders);
    this.#unchecked = leaders.filter((one) => !leading.includes(one));
    const reported = promised[this.#turn % Math.max(1, promised.length)]?.cohortRef.group;
    return [
      ...this.#checksOf([...leaderless, ...leading]),
      ...this.#batchOf(leaderless).map(
        (kept) => () => this.#lookUp(kept, (member, living) => this.#suspect(member, living)),
      ),
      // Each scan resends the status of one cohort's local replicas. A leader whose log was rolled back then
      // learns of replicas that are missing from that log (rule L3).
      ...(reported === undefined
        ? []
        : [() => this.#requesterFor(reported)({ kind: "report-again" }, () => this.#next())]),
      () => this.#survey("promises"),
    ];
  }

  #checksOf(members: Survey["members"]): (() => void)[] {
    return members.map((kept) => () => this.#lookUp(kept, (member, living) => this.#judge(member, living)));
  }

  /**
   * Looks up the cohort record of a local Raft member's deployment. Skips the member if it was removed in
   * the meantime.
   */
  #lookUp(
    { record, serial }: Survey["members"][number],
    next: (member: Member, living: CohortRecord | undefined) => void,
  ): void {
    const { group, deployment } = record;
    this.#requesterFor(group)(
      { kind: "look-up", deployment, mayBeOwnCopy: true },
      ({ member }, { record: living }) => (member?.serial === serial ? next(member, living) : this.#next()),
    );
  }

  #judge(member: Member, living: CohortRecord | undefined): void {
    const { record, applied } = member;
    if (applied !== undefined && isUnpublished(applied.record, member, living))
      return this.#requesterFor(record.group)({ kind: "publish", record: applied.record }, () =>
        this.#next(),
      );
    const verdict = judgeMember(member, living, this.#self);
    const state = member.newest;
    // R5: a user can delete a document whose members are all unreachable. Their log then lacks the deletion.
    if (living?.deleted === true && living.group === record.group && state?.status === "active") {
      if (state.record.version >= living.version)
        this.#context.emitEvent({ kind: "declared-in-vain", spec: state.spec, lostId: record.group });
      const requestId = `deleted/${record.group.slice(-12)}/${living.version}`;
      const reminder = { kind: "remind", record: living, requestId } as const;
      if (member.isCurrentLeader) return this.#requesterFor(record.group)(reminder, () => this.#next());
    }
    switch (verdict) {
      case "keep":
        return this.#next();
      case "drop":
        return this.#drop(record.group);
      case "publish":
        return this.#requesterFor(record.group)({ kind: "publish", record }, () => this.#next());
      case "stand-down":
        this.#merger.merge(record.group, defined(living, "the lineage that won"));
        // A partition splits many cohorts at once, and their replicas may have no routes until they merge.
        this.#steps.unshift(...this.#checksOf(this.#unchecked.splice(0)));
        return this.#next();
      case "ask-voters":
        return this.#pollVoters(member, living);
      case "ask-leader": {
        const holding = defined(living, "the cohort record that lists the voters");
        return this.#pollLeader(member, holding, holding.voters);
      }
      default:
        return unreachable(verdict);
    }
  }

  /**
   * Starts a recovery check for a cohort that has no leader, because its voters may have lost their state
   * (rule A9).
   */
  #suspect(member: Member, living: CohortRecord | undefined): void {
    if (mayBeForgotten(member, living)) this.#quorumRecovery.recoverIfForgotten(living);
    this.#next();
  }

  /**
   * F9: drops the local Raft member if its bootstrap has failed. If the responses leave that open, the creation
   * may have been acknowledged, and needs a recovery unless its voters can elect a leader (rule A9).
   */
  #pollVoters({ record, serial }: Member, living: CohortRecord | undefined): void {
    const { group, founder } = record;
    const voters = record.voters.filter((node) => node !== this.#self);
    this.#requesterFor(group)(
      { kind: "poll", cohort: { group, voters }, isPatient: true },
      ({ member }, { responses }) => {
        if (member?.serial !== serial) return this.#next();
        const strangers = countUnknownGroup(responses);
        const isAbandoned = responses[voters.indexOf(founder)] === "unknown-group";
        const silent = voters.filter((_node, at) => responses[at] === "silent");
        if (isFailedBootstrap(member, strangers)) return this.#drop(group);
        if (isAbandoned && isFailedBootstrap(member, strangers + silent.length)) {
          // The bootstrap node may instead have lost its disk writes. Only the silent voters can show that.
          if (!silent.every((node) => this.#quorumRecovery.isDead(node))) return this.#next();
          const spec = member.newest?.spec;
          if (spec !== undefined) this.#context.emitEvent({ kind: "creation-dropped", spec, lostId: group });
          return this.#drop(group);
        }
        if (strangers > 0 && isUnrecorded(member, living)) this.#quorumRecovery.recoverIfForgotten(record);
        this.#next();
      },
    );
  }

  /**
   * Polls the voters one by one until the leader responds. Drops the local Raft member if that leader does
   * not list this node in the cohort (rules L1 and L4).
   */
  #pollLeader(asker: Member, holding: CohortRecord, [voter, ...others]: readonly NodeId[]): void {
    const { group } = holding;
    if (voter === undefined) return this.#next();
    this.#requesterFor(group)(
      { kind: "poll", cohort: { group, voters: [voter] }, isPatient: true },
      (here, { responses }) => {
        const { member } = here;
        if (member?.serial !== asker.serial) return this.#next();
        if (!anyHasLeader(responses)) return this.#pollLeader(asker, holding, others);
        if (!isRemovedFromCohort(member, responses.includes("leads"))) return this.#next();
        if (!member.isLeader) return this.#drop(group);
        this.#merger.rejoin(here, holding, (isTaken) => (isTaken ? this.#drop(group) : this.#next()));
      },
    );
  }

  #drop(group: GroupId): void {
    this.#requesterFor(group)({ kind: "drop" }, () => this.#next());
  }

  /** L2: returns the steps that check promises to cohorts that have no Raft member on this node. */
  #stepsForPromises({ members, promised }: Survey): (() => void)[] {
    const joined = new Set(members.map(({ record }) => record.group));
    const alone = promised.filter(({ cohortRef }) => !joined.has(cohortRef.group));
    const results: LookedUp[] = [];
    const steps: (() => void)[] = [];
    for (const { cohortRef, stored: living } of alone) {
      if (mayHaveEnded(cohortRef, living)) steps.push(() => this.#poll(cohortRef, living, results));
      else if (living !== undefined) results.push({ cohortRef, living });
    }
    for (const { cohortRef } of this.#batchOf(alone.filter(({ stored }) => stored === undefined)))
      steps.push(() => this.#lookUpCohortRef(cohortRef, results));
    return [
      ...steps,
      () => this.#releasePromises(new Set(alone.map(({ cohortRef }) => cohortRef.group)), results),
    ];
  }

  #lookUpCohortRef({ group, deployment }: CohortRef, results: LookedUp[]): void {
    this.#requesterFor(group)(
      { kind: "look-up", deployment, mayBeOwnCopy: true },
      ({ cohortRefs }, { record: living }) => {
        const cohortRef = cohortRefs.at(-1);
        if (cohortRef === undefined) return this.#next();
        if (mayHaveEnded(cohortRef, living)) return this.#poll(cohortRef, living, results);
        results.push({ cohortRef, living });
        this.#next();
      },
    );
  }

  #poll(cohortRef: CohortRef, living: CohortRecord | undefined, results: LookedUp[]): void {
    this.#requesterFor(cohortRef.group)({ kind: "poll", cohort: cohortRef }, (_here, { responses }) => {
      results.push({ cohortRef, living, isForgotten: isForgottenBy(responses) });
      this.#next();
    });
  }

  #releasePromises(all: ReadonlySet<GroupId>, results: readonly LookedUp[]): void {
    for (const [group, { living, isDeposed }] of this.#cohortRefs.judge(all, results)) {
      if (living.deleted && (!isDeposed || isTombstoneOf(living, group)))
        this.#context.emit({ kind: "release", group, reason: causeText("deleted") });
      else if (isDeposed) this.#merger.merge(group, living);
      else
        this.#context.emit({
          kind: "release",
          group,
          reason: causeText("superseded"),
        });
    }
    this.#scheduleNextScan();
  }

  /** Returns this scan's batch of a long list. Successive scans rotate through the batches. */
  #batchOf<T>(items: readonly T[]): readonly T[] {
    const parts = Math.max(1, Math.ceil(items.length / lookUpsMax));
    const from = (this.#turn % parts) * lookUpsMax;
    return items.slice(from, from + lookUpsMax);
  }
}
