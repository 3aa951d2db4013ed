/**
 * The leader's verdict on whether the desired version works, which all waits read from the deployment's view.
 * A version works once each of its scheduled replicas has passed its trial (model/deployment/trial.ts).
 *
 * The log records the end of an update (version-watch.ts), but not that of a first version. Each leader keeps
 * that fact in memory, and a new leader derives it from the history.
 */
import { isFullyProbed, trialMsOf } from "../../../model/deployment/trial.ts";
import { isStopped } from "../../../model/deployment/replica-count.ts";
import type { PromiseId } from "../../../model/ids.ts";
import type { Instant } from "../../machine.ts";
import { earlier, type LeaderStep } from "../leader/leader-step.ts";
import { isRunning, type CohortState, type PromiseRecord } from "../state.ts";
import { TrafficTrial } from "../traffic/traffic-trial.ts";
import { observationsOf, type Observation, type Observations } from "./observations.ts";
import { slotsThatRan } from "./past-runs.ts";
import { isUnreachable } from "./port-wait.ts";
import { rolledOutReplicas } from "./version-watch.ts";
import { isReturn, lastThatRan } from "./versions.ts";

/** The 250 ms within which a node reports a container's exit, plus the time for that report to commit. */
const exitReportMs = 350;

export class TrialStatus {
  readonly traffic = new TrafficTrial();
  readonly #trialMs: number;
  #observations: Observations = new Map();
  #fleet: LeaderStep["fleet"] | undefined;
  #isFirstProven: boolean | undefined;
  #passedVersion: number | undefined;
  #deadline: Instant | undefined;

  constructor(trialMs: number) {
    this.#trialMs = trialMs;
  }

  get observations(): Observations {
    return this.#observations;
  }

  deadline(): Instant | undefined {
    return earlier(this.#deadline, this.traffic.verdict.dueAt);
  }

  advance(step: LeaderStep): void {
    const { state, now, wallMs } = step;
    this.#deadline = undefined;
    this.#fleet = step.fleet;
    this.#observations = observationsOf(state, this.#observations, now);
    this.traffic.advance(step, this.#observations);
    this.#isFirstProven ??=
      slotsThatRan(state.history, wallMs).size > 0 && !isUnreachable(state, this.#fleet);
    if (state.job !== undefined || !this.#isUnderWay(state) || isStopped(state.spec)) return;
    if (isUnreachable(state, this.#fleet) || (state.rollout && state.rollout.version === this.#passedVersion))
      return;
    // Without an earlier working version, one replica's trial makes this version a target for a rollback.
    const firstEnds = state.promises.values().map((one) => this.#endOf(state, one, this.#observations));
    if (lastThatRan(state.rollout) === undefined && firstEnds.some((at) => at > -Infinity && at <= now))
      this.#passedVersion = state.rollout?.version ?? 1;
    // Like an update, a first version stays under way for the trial's full length, even if its probes have passed.
    const leastMs = state.rollout === undefined ? trialMsOf(state.spec, this.#trialMs, true) : 0;
    const ends = rolledOutReplicas(step)?.flatMap((one) => [
      this.#endOf(state, one, this.#observations),
      (this.#observations.get(one.id)?.since ?? now) + leastMs,
    ]);
    const endAt = Math.max(now, ...(ends ?? [Infinity]));
    if (endAt > now) this.#deadline = endAt < Infinity ? endAt : undefined;
    else if (state.rollout === undefined) this.#isFirstProven = true;
    else this.#passedVersion = state.rollout.version;
  }

  /** Returns whether the version has yet to pass its trial. The only possible fallback must also show a fault. */
  isUntried(state: CohortState | undefined): boolean {
    if (state === undefined || state.job !== undefined || !this.#isUnderWay(state)) return false;
    if ((state.rollout?.version ?? 1) === this.#passedVersion) return false;
    const hasCrashed = this.#observations.values().some(({ hasEverRelapsed }) => hasEverRelapsed);
    return lastThatRan(state.rollout) !== undefined || hasCrashed || isUnreachable(state, this.#fleet);
  }

  /** Returns whether the deployment's first version has yet to show that it works. */
  isOnFirstTrial({ rollout, job, spec }: CohortState): boolean {
    return rollout === undefined && job === undefined && !isStopped(spec) && this.#isFirstProven !== true;
  }

  /** Returns how much longer each ready replica must run. A zero is omitted once the version works, and while it cannot pass. */
  remainingMs(state: CohortState, now: Instant): ReadonlyMap<PromiseId, number> {
    const observations = observationsOf(state, this.#observations, now);
    const remaining = new Map<PromiseId, number>();
    const listsZero = this.#isUnderWay(state) && !isUnreachable(state, this.#fleet);
    for (const promise of state.promises.values().filter(isRunning)) {
      const ms = Math.ceil(Math.max(0, this.#endOf(state, promise, observations) - now));
      if (observations.has(promise.id) && (ms > 0 || listsZero)) remaining.set(promise.id, ms);
    }
    return remaining;
  }

  #isUnderWay(state: CohortState): boolean {
    return state.rollout?.isUnderWay ?? this.isOnFirstTrial(state);
  }

  #endOf(state: CohortState, promise: PromiseRecord, observations: Observations): Instant {
    const seen = observations.get(promise.id);
    if (seen === undefined || !isRunning(promise)) return -Infinity;
    return Math.max(seen.since + this.#lengthOf(state, seen), this.traffic.verdict.pendingUntil ?? -Infinity);
  }

  #lengthOf(state: CohortState, { since, firstSeenAt, hasEverRelapsed }: Observation): number {
    const { spec, rollout, templateHash } = state;
    // A rollback restores a version that is presumed to work.
    const isRestored = isReturn(rollout, templateHash);
    if (this.#isUnderWay(state) && !isRestored) return trialMsOf(spec, this.#trialMs, hasEverRelapsed);
    if (isFullyProbed(spec)) return 0;
    const trialMs = Math.min(this.#trialMs, trialMsOf(spec));
    // A further replica of a working version only has to survive its start. A crash there shows after about as
    // long as the start took.
    return hasEverRelapsed ? trialMs : Math.min(trialMs, exitReportMs, 2 * (since - firstSeenAt));
  }
}
