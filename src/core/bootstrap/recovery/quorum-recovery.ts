/**
 * Recovers a deployment after its cohort has lost its quorum. The new cohort starts from the newest log on
 * any live node, or else from the spec in the cohort record. `MajorityWatch` decides when recovery is due.
 * This file has the remaining rules:
 *
 * - A5: A node whose link is down or whose gateway is unresponsive does not recover anything, because it may
 *   be the isolated one.
 * - A6: Every live node must respond, including nodes that came up during the attempt. A node that has lost
 *   state that it acknowledged has no say.
 * - A8: A node that seems dead may still run an exclusive deployment or a store. These are recovered only if all
 *   lost nodes are known to be off, or if a user accepts that risk.
 * - A9: If the cohort has no leader, voters that have lost its state count as dead.
 * - A10: If the cohort has no leader during a voter change, losing the majority of either the old or the new
 *   voters counts as quorum loss.
 * - A11: If all voters respond and at least half of them have no state, the cohort can never lead again. It is
 *   recovered even if it is exclusive, once its leases have expired, and even if automatic recovery is off.
 */
import {
  compareCohortRecords,
  isDescendant,
  type CohortRecord,
} from "../../../model/cohort/cohort-record.ts";
import type { GroupId, NodeId } from "../../../model/ids.ts";
import { expiryWaitMs } from "../../../model/cohort/lease.ts";
import { keepNewest } from "../../../model/keep-newest.ts";
import { isStore } from "../../../model/storage/store.ts";
import type { Instant } from "../../machine.ts";
import type { SendRequest, RecoveryContext } from "./context.ts";
import { isUnrecorded } from "./leftovers.ts";
import { lostVoters } from "./lost-voters.ts";
import { majorityDefaults, MajorityWatch, type MajorityInput, type WatchedCohort } from "./majority-watch.ts";
import type {
  Configuration,
  FleetInput,
  Hold,
  SurvivingState,
  RecoveryInput,
  RecoveryRefusal,
  VoterResponse,
} from "./protocol.ts";
import { anyHasLeader } from "./voter-responses.ts";

interface Target extends Pick<CohortRecord, "deployment" | "group"> {
  /**
   * R4: set if the cohort lost its quorum only after another node had recovered it. The directory then names that
   * descendant, which `hold` outranks.
   */
  readonly contest?: { readonly record: CohortRecord; readonly hold: Hold } | undefined;
}

interface Attempt extends Target {
  readonly send: SendRequest;
  /** A9: true if the cohort has no leader although most voters may be alive. */
  readonly isForgotten: boolean;
  /** A11: how long this attempt has waited for the cohort's last leases to expire. */
  readonly waitedMs?: number;
  readonly end: () => void;
}

/** The state collected for a recovery, or the reason why there is none. */
type Gathered =
  | {
      readonly left: SurvivingState;
      readonly isExclusive: boolean;
      readonly leaseMs?: number | undefined;
      /** A10: all voters that could lead. Set if `left.voters` comes from this node's Raft configuration. */
      readonly candidates?: readonly NodeId[];
    }
  | "unanswered"
  | "nothing-left";

const refusalsMax = 256;

export class QuorumRecovery {
  readonly #context: RecoveryContext;
  readonly #self: NodeId;
  /** Undefined if automatic recovery is disabled. */
  readonly #watch: MajorityWatch | undefined;
  /**
   * Cohorts for which the reason for waiting has been logged. Avoids repeating the message on each retry,
   * every few seconds.
   */
  readonly #logged = new Set<GroupId>();
  /** The last logged refusal of each cohort's recovery. */
  readonly #refusals = new Map<GroupId, string>();
  /** Cohorts with an A9 attempt in progress. */
  readonly #trying = new Set<GroupId>();
  #isLinked = true;
  #dead: readonly NodeId[] = [];
  /** The dead nodes if all of them are known to be off, and otherwise empty. */
  #off: ReadonlySet<NodeId> = new Set();

  constructor(
    context: RecoveryContext,
    { self, recoverAfterMs: waitMs }: { readonly self: NodeId; readonly recoverAfterMs: number | undefined },
    now: Instant,
  ) {
    this.#context = context;
    this.#self = self;
    this.#watch =
      waitMs === undefined ? undefined : new MajorityWatch(self, { ...majorityDefaults, waitMs }, now);
  }

  deadline(): Instant | undefined {
    return this.#watch?.deadline();
  }

  get hasUntried(): boolean {
    return this.#watch?.hasUntried === true;
  }

  isDead(node: NodeId): boolean {
    return this.#dead.includes(node);
  }

  tick(): void {
    this.#stepWatch({ kind: "timeout" });
  }

  fleetChanged(fleet: FleetInput): void {
    const { alive, dead, off = [], unlisted = [] } = fleet;
    this.#dead = dead;
    this.#off = new Set(off.length === dead.length ? off : []);
    const lost = [...dead, ...unlisted];
    const cohorts = watchedCohorts({ ...fleet, dead: lost });
    for (const logged of this.#logged)
      if (!cohorts.some(({ group }) => group === logged)) this.#logged.delete(logged);
    this.#stepWatch({ kind: "fleet", alive, dead: lost, off, cohorts });
  }

  /**
   * Recovers a cohort without a leader, if so many voters have lost the cohort's state that no leader can be
   * elected.
   */
  recoverIfForgotten({ deployment, group, contest }: Target): void {
    if (this.#trying.has(group)) return;
    this.#trying.add(group);
    this.#try({ deployment, group, contest }, true, () => this.#trying.delete(group));
  }

  /**
   * Recovers a deployment at a user's request. The user may know that the unreachable nodes are not running
   * anything.
   */
  recoverManually({
    request,
    record,
    mayRunTwice,
  }: Extract<RecoveryInput, { readonly kind: "recover" }>): void {
    const refuse = (refusal: RecoveryRefusal): void =>
      this.#context.emit({ kind: "refuse", request, record, refusal });
    const send = this.#context.requesterFor(record.group, (error) => refuse({ kind: "failed", error }));
    const decide = (gathered: Gathered): void => {
      if (typeof gathered === "string") refuse({ kind: gathered });
      // An exclusive deployment may still run on the unreachable nodes, so the user must accept that risk
      // (rule A8).
      else if (gathered.isExclusive && !mayRunTwice && !this.#areLostOff(gathered))
        refuse({ kind: "exclusive" });
      else send({ kind: "found-anew", left: gathered.left, request }, () => undefined);
    };
    send({ kind: "poll", cohort: record }, (_here, { responses }) =>
      anyHasLeader(responses) ? refuse({ kind: "led" }) : this.#gather(send, record, decide),
    );
  }

  #stepWatch(input: MajorityInput): void {
    for (const due of this.#watch?.step(input, this.#context.now) ?? [])
      this.#try(due, false, () => this.#stepWatch({ kind: "tried", group: due.group }));
    // Probe early, so that each attempt knows whether this node is cut off from the network.
    if (input.kind !== "timeout" && this.deadline() !== undefined)
      this.#context.emit({ kind: "probe-gateways" });
  }

  #try({ deployment, group, contest }: Target, isForgotten: boolean, end: () => void): void {
    const send = this.#context.requesterFor(group, (error) => {
      this.#context.emitEvent({ kind: "failed", at: "founding", group, error });
      end();
    });
    // A node whose own link is down may be the isolated one, and recovers nothing (rule A5).
    send({ kind: "check-link" }, (_here, { isLinked }) => {
      if (this.#isLinked && !isLinked) this.#context.emitEvent({ kind: "unlinked" });
      this.#isLinked = isLinked;
      if (isLinked || this.#off.size > 0)
        this.#lookUp({ deployment, group, contest, send, isForgotten, end });
      else end();
    });
  }

  #lookUp(attempt: Attempt): void {
    const { send, deployment, group, contest, end } = attempt;
    if (contest !== undefined)
      return this.#gather(send, contest.record, (gathered) => this.#decide(attempt, gathered));
    send({ kind: "look-up", deployment }, ({ member }, { record: living }) => {
      const record = member !== undefined && isUnrecorded(member, living) ? member.record : living;
      // Another node has already recovered the deployment, or it was deleted.
      if (record === undefined || record.deleted || record.group !== group) return end();
      this.#gather(send, record, (gathered) => this.#decide(attempt, gathered));
    });
  }

  #decide(attempt: Attempt, gathered: Gathered): void {
    const { send, group, isForgotten, contest, end } = attempt;
    if (typeof gathered === "string") return end();
    const { left, candidates } = gathered;
    const commitIndex = this.#lostAsSoleVoter(left);
    if (commitIndex !== undefined) return send({ kind: "reset", commitIndex }, end);
    // The voters may have come back in the meantime.
    if (!hasLostMajority(left)) return end();
    // If all lost voters are dead and none has lost its state, leave the recovery to `MajorityWatch`, which
    // waits for the configured delay.
    const areAllDead = !left.remains.some(({ node }) => left.lost.includes(node));
    if (isForgotten && areAllDead && contest === undefined) return end();
    if (!isForgotten && candidates === undefined) return this.#recover(attempt, gathered, false);
    // Check for a leader first: another member may have completed the voter change and been elected (rules A9
    // and A10).
    send({ kind: "poll", cohort: { group, voters: candidates ?? left.voters } }, (_here, { responses }) =>
      anyHasLeader(responses) ? end() : this.#recover(attempt, gathered, this.#hasEnded(left, responses)),
    );
  }

  /**
   * C15: returns a commit index that this node has lost as the sole voter, if any. A log that was rolled back
   * to before its promotion holds no election, so only the reset and A11 end the wait.
   */
  #lostAsSoleVoter({ record, remains }: SurvivingState): number | undefined {
    const logs = remains.flatMap(({ node, log }) => (log?.group === record.group ? { ...log, node } : []));
    const { index = Infinity } = logs.find(({ node }) => node === this.#self) ?? {};
    return logs.find(({ soleVoter, decided }) => soleVoter === this.#self && decided > index)?.decided;
  }

  /** A11: returns true if no machine can lead the cohort or a successor, and none has a newer log. */
  #hasEnded(
    { record, voters, remains, newest }: SurvivingState,
    responses: readonly VoterResponse[],
  ): boolean {
    const empty = remains.filter(({ node, log }) => voters.includes(node) && log?.group !== record.group);
    // Only a user may give up all values of a store.
    if (newest === undefined && isStore(record)) return false;
    if (remains.some(({ isQuarantined }) => isQuarantined === true)) return false;
    if (responses.includes("silent") || empty.length < voters.length / 2) return false;
    const others = remains.flatMap(({ log }) =>
      log === undefined || log.group === record.group ? [] : log.group,
    );
    if (!others.every((group) => isDescendant(record, group))) return false;
    // A voter that does not know the cohort may have left it for a successor on the dead nodes.
    return this.#dead.length === 0 || (newest !== undefined && !responses.includes("unknown-group"));
  }

  /** A8: returns true if every voter has responded or is known to be off, and no other node is silent. */
  #areLostOff({ left, candidates = left.voters }: Exclude<Gathered, string>): boolean {
    const responded = new Set(left.remains.map(({ node }) => node));
    return this.#off.size > 0 && candidates.every((node) => responded.has(node) || this.#off.has(node));
  }

  #recover(attempt: Attempt, gathered: Exclude<Gathered, string>, hasEnded: boolean): void {
    const { send, end } = attempt;
    const { left, isExclusive, leaseMs } = gathered;
    const { record } = left;
    if (!hasEnded && this.#watch === undefined) return end();
    // Only a user may give up all values of a store.
    const isOff = this.#areLostOff(gathered) && (left.newest !== undefined || !isStore(record));
    if (!hasEnded && isExclusive && !isOff) {
      this.#logOnce("exclusive-waits", record);
      return end();
    }
    // The lost entries may have leased other replicas. A store's new leader waits for its locks itself.
    const waitsForLeases = isExclusive && hasEnded && !isStore(record);
    const waitedMs = expiryWaitMs(leaseMs);
    if (waitsForLeases && (attempt.waitedMs ?? 0) < waitedMs)
      return this.#context.after(waitedMs, () => this.#lookUp({ ...attempt, waitedMs }));
    const surviving = { ...left, hold: attempt.contest?.hold, areLeasesExpired: waitsForLeases };
    send({ kind: "found-anew", left: surviving, request: undefined }, (_here, { refusal }) => {
      // A replicated volume may wait for a user for days.
      if (refusal !== undefined && this.#refusals.get(record.group) !== refusal) {
        keepNewest(this.#refusals.set(record.group, refusal), refusalsMax, () => false);
        this.#context.emitEvent({ kind: "not-founded", record, reason: refusal });
      }
      end();
    });
  }

  /**
   * Collects the newest surviving log, by term and index of its last entry, and determines which voters are
   * lost.
   */
  #gather(send: SendRequest, record: CohortRecord, next: (gathered: Gathered) => void): void {
    const { deployment, group, declaration } = record;
    const request = { kind: "gather", deployment, group, voters: record.voters } as const;
    send(request, (_here, { remains, silent, suspect }) => {
      // Every live node must respond, or the newest log could be missed (rule A6).
      if (silent.length > 0) return next("unanswered");
      const logs = new Map(remains.map(({ node, log }) => [node, log?.group === group ? log : undefined]));
      const [newest] = [...logs]
        .flatMap(([node, log]) => (log === undefined ? [] : [{ ...log, node }]))
        .toSorted((a, b) => b.term - a.term || b.index - a.index);
      const leftOf = (voters: readonly NodeId[], areIncoming = false): SurvivingState => {
        const lost = lostVoters(voters, logs, (node) => suspect.includes(node), areIncoming);
        return { record, newest, remains, voters, lost };
      };
      if (newest !== undefined)
        return send({ kind: "read", record, newest }, ({ member }, { known, isExclusive, leaseMs }) => {
          // The newest log may be from a Raft member that left the cohort or lagged, and so may list outdated
          // voters.
          const isOutdated = compareCohortRecords(known, record) < 0;
          const left = leftOf(isOutdated ? record.voters : known.voters);
          // The cohort's state lists new voters only after a voter change completes, so also check this
          // member's Raft configuration (rule A10).
          const own = logs.get(this.#self);
          const hasNewest = !isOutdated && own?.term === newest.term && own.index === newest.index;
          const sets = member !== undefined && hasNewest ? voterSetsOf(member) : [];
          const ofSets = sets.map((voters) => leftOf(voters, sets.length > 1 && voters === member?.voters));
          const blocking = hasLostMajority(left) ? undefined : ofSets.find(hasLostMajority);
          if (blocking === undefined) return next({ left, isExclusive, leaseMs });
          next({
            left: blocking,
            isExclusive,
            leaseMs,
            candidates: [...new Set([...left.voters, ...sets.flat()])],
          });
        });
      if (declaration !== undefined)
        return next({
          left: leftOf(record.voters),
          isExclusive: declaration.spec.guarantee === "exclusive",
        });
      this.#logOnce("nothing-left", record);
      next("nothing-left");
    });
  }

  #logOnce(kind: "exclusive-waits" | "nothing-left", record: CohortRecord): void {
    if (!this.#logged.has(record.group)) this.#context.emitEvent({ kind, record });
    this.#logged.add(record.group);
  }
}

function hasLostMajority({ voters, lost }: SurvivingState): boolean {
  return lost.length >= voters.length / 2;
}

/**
 * Returns the voter sets in each of which Raft needs a majority. A Raft member without a snapshot has none.
 */
function voterSetsOf({ voters, votersOutgoing }: Configuration): readonly (readonly NodeId[])[] {
  return [voters, votersOutgoing].filter((set) => set.length > 0);
}

/**
 * Returns the cohorts that have state on this node and at least one dead voter. Each entry lists the nodes
 * that can recover the cohort, in the order in which they try (rule A4 in majority-watch.ts).
 */
function watchedCohorts({ alive, dead, members, stored }: FleetInput): readonly WatchedCohort[] {
  const [living, lost] = [new Set(alive), new Set(dead)];
  const cohorts = new Map<GroupId, WatchedCohort>();
  for (const member of members) {
    const { deployment, group, learners } = member;
    const voterSets = voterSetsOf(member);
    const voters = [...new Set(voterSets.flat())];
    if (!voters.some((node) => lost.has(node))) continue;
    const recoveryOrder = [...voters.toSorted(), ...learners.toSorted()].filter((node) => living.has(node));
    cohorts.set(group, { deployment, group, voterSets, recoveryOrder, isMember: true });
  }
  for (const { record, directoryNodes } of stored) {
    const { deployment, group, voters, deleted } = record;
    if (deleted || cohorts.has(group) || !voters.some((node) => lost.has(node))) continue;
    const recoveryOrder = directoryNodes.filter((node) => !voters.includes(node));
    cohorts.set(group, { deployment, group, voterSets: [voters], recoveryOrder, isMember: false });
  }
  return [...cohorts.values()];
}
