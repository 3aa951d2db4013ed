/** The leader's controller for replicas: it schedules, replaces and releases them to match the spec. */
import { causeText } from "../../../model/causes/cause.ts";
import { usesData } from "../../../model/deployment/template.ts";
import { parallelOf, unavailableMaxOf, waitsForCapacity } from "../../../model/deployment/update-policy.ts";
import type { PromiseId } from "../../../model/ids.ts";
import { isEverywhere } from "../../../model/scheduling/constraints.ts";
import type { Instant } from "../../machine.ts";
import type { Balance } from "../scheduling/balance.ts";
import type { Scheduler } from "../scheduling/scheduler.ts";
import { slotsEverywhere } from "../scheduling/everywhere.ts";
import { lossOf, outdatedNodeNames } from "../fleet.ts";
import type { JobController } from "../jobs/job-controller.ts";
import type { Leases } from "./leases.ts";
import { isFilling, nextFilling, type Filling } from "../scheduling/filling.ts";
import type { Reinstatement } from "../scheduling/reinstatement.ts";
import { Evictions, isFull } from "../scheduling/misplaced.ts";
import type { CohortOptions } from "../options.ts";
import { isWaiting, type DependencyTracker } from "../dependencies.ts";
import type { Preparation } from "../scheduling/preparation.ts";
import { reconcile, type Pace } from "./reconcile.ts";
import type { TrialStatus } from "../versions/trial-status.ts";
import { ReplacementController } from "../versions/replacement-controller.ts";
import { awaitedOriginals, successorSlot } from "../versions/replacements.ts";
import { isAvailable, isOccupying, type PromiseRecord, isServing } from "../state.ts";
import { Trial } from "../versions/trial.ts";
import { earlier, type Controller, type LeaderStep } from "./leader-step.ts";
import { watchVersion } from "../versions/version-watch.ts";
import type { AwaitedNodes } from "./awaited-nodes.ts";
import { proposeEarlyBreaks, slotsUnderOldLease } from "../storage/early-break.ts";
import { isStopInFlight, type Disruptions } from "../scheduling/disruptions.ts";
import { OrderedStarts } from "../scheduling/ordered-slots.ts";
import { isOutdated } from "../versions/kept-versions.ts";
import type { SingleWriters } from "../scheduling/single-writers.ts";
import { joined } from "../scheduling/reasons.ts";
import { lastThatRan, mayFail } from "../versions/versions.ts";
import type { NodeId } from "../../../model/ids.ts";

/** The components that the controller advances, and to which the leader also passes inputs. */
interface Parts {
  readonly scheduler: Scheduler;
  readonly dependencies: DependencyTracker;
  readonly jobs: JobController;
  readonly awaitedNodes: AwaitedNodes;
  readonly leases: Leases;
  readonly reinstatement: Reinstatement;
  readonly balance: Balance;
  readonly preparation: Preparation;
  readonly disruptions: Disruptions;
  readonly trials: TrialStatus;
  readonly writers: SingleWriters;
}

export class ReplicaController implements Controller {
  readonly #parts: Parts;
  readonly #trial: Trial;
  readonly #succession = new ReplacementController();
  readonly #evictions = new Evictions();
  readonly #starts = new OrderedStarts();
  /** The empty slots are being filled with the last working version. */
  #isRepairing = false;
  #deadline: Instant | undefined;

  constructor(options: CohortOptions, parts: Parts) {
    this.#parts = parts;
    this.#trial = new Trial(options.trialMs);
  }

  deadline(): Instant | undefined {
    return this.#deadline;
  }

  advance(step: LeaderStep): void {
    this.#reconcile(this.#parts.awaitedNodes.advance(step));
    this.#waitFor(this.#parts.awaitedNodes);
  }

  #reconcile(step: LeaderStep): void {
    const { scheduler, dependencies, jobs, leases, reinstatement, balance, preparation } = this.#parts;
    this.#deadline = undefined;
    if (isWaiting(step.state)) {
      this.#deadline = dependencies.advance(step);
      return;
    }
    if (step.state.job !== undefined) {
      jobs.advance(step, step.state.job, { scheduler, leases });
      return this.#waitFor(jobs);
    }
    const toGo = this.#evictions.check(step);
    this.#waitFor(this.#evictions);
    const slots = slotsEverywhere(step, toGo, reinstatement.candidates);
    if (slots !== undefined) {
      // A partial view may lack eligible nodes until the search ends. The loss of a node does not wait for that.
      const hasLoss = step.state.promises.values().some((one) => isOccupying(one) && step.isLost(one.node));
      if (step.search.isPending && !hasLoss) return;
      // A merge that is in flight may add slots, which this list would remove again.
      if (!step.isInFlight("fitted") && !step.isInFlight("met")) step.propose({ kind: "fitted", slots });
      return;
    }
    const kept = reinstatement.advance(step);
    const { observations, traffic } = this.#parts.trials;
    let trial = this.#trial.check(step.state, observations, step.now);
    if (traffic.verdict.isHeld === true) trial = { ...trial, isOver: false, isProven: false };
    this.#deadline = earlier(this.#deadline, trial.dueAt);
    this.#deadline = earlier(this.#deadline, watchVersion(step, observations, traffic.verdict));
    const { spec, rollout } = step.state;
    const about = { replicas: spec.replicas, keepsData: usesData(spec.template) };
    const pace = {
      isTried: trial.isOver,
      parallel: trial.isProven ? parallelOf(spec.update ?? {}, about) : 1,
      isWatched: trial.isWatched,
      isLeased: step.isLeased,
      waiting: this.#starts
        .waiting(step.state, step.isLost, step.now)
        .union(awaitedOriginals(step.state, step.isLost)),
    };
    this.#waitFor(this.#starts);
    const wanted = reconcile(step.state, step.isLost, pace);
    if (!step.isInFlight("break"))
      for (const [node, promises] of wanted.breaks)
        step.propose({ kind: "break", promises, ...lossOf(step.fleet, node) });
    proposeEarlyBreaks(step);
    const forgotten = leases.advance(step);
    this.#waitFor(leases);
    if (forgotten.length > 0 && !step.isInFlight("break"))
      step.propose({ kind: "break", promises: forgotten, reason: causeText("replica-gone") });
    const isInVain = scheduler.hasFailed;
    const move = balance.check(step);
    this.#waitFor(balance);
    if (move !== undefined && step.state.replacements.size === 0)
      scheduler.expect(successorSlot(step.state), move.to);
    const leaving = new Map([...reinstatement.outages.moves(step), ...toGo]);
    if (move !== undefined) leaving.set(move.promise, move.reason);
    this.#succession.advance(step, pace, { isInVain, toGo: leaving, disruptions: this.#parts.disruptions });
    const leased = slotsUnderOldLease(step);
    const writers = this.#parts.writers.check(step, wanted.missing);
    this.#waitFor(this.#parts.writers);
    const empty = wanted.missing.filter(
      (slot) => !kept.has(slot) && !leased.has(slot) && !writers.slots.has(slot),
    );
    const isStuck = scheduler.hasFailed && !scheduler.awaitsVolume;
    const fill = (): Filling =>
      nextFilling(step.state, empty, {
        isDecided: trial.isProven,
        isStuck,
        isBlocked: (slot) => {
          const node = step.state.homes.get(slot);
          return node !== undefined && step.isLost(node) && !step.state.copies.has(slot);
        },
        isEmptied: (slot) => scheduler.isExpected(slot),
      });
    if (!step.isInFlight("release")) {
      for (const { promises, reason } of wanted.releases) step.propose({ kind: "release", promises, reason });
      const lost = isStuck && this.#isRepairing && wanted.outdated === undefined ? fill().lost : undefined;
      if (lost === undefined) this.#update(step, rollout?.isPaused === true ? undefined : wanted.outdated);
      else {
        // The working version fits nowhere, so the slot gets the new version once a node can run that.
        const node = preparation.check(step, lost);
        if (node !== undefined) scheduler.expect(lost.replica, node);
      }
      this.#waitFor(preparation);
    }
    const filling = fill();
    // A repair does not wait for the backoff of an update that lacks capacity.
    if (filling.lost !== undefined && !this.#isRepairing) scheduler.restart(step.now);
    this.#isRepairing = filling.lost !== undefined;
    const { template, templateHash } = filling.version;
    // During a pause, the log accepts the desired version only with a flag that older releases lack.
    const needsFlag = templateHash === step.state.templateHash && !isFilling(step.state, templateHash);
    const filled: LeaderStep = {
      ...step,
      state: { ...step.state, templateHash, spec: { ...spec, template } },
      propose: (change) =>
        step.propose(needsFlag && change.kind === "award" ? { ...change, protectsData: true } : change),
    };
    const fillable = needsFlag && outdatedNodeNames(step.fleet, 7).length > 0 ? [] : filling.slots;
    scheduler.advance(filled, fillable, joined(writers.reasons, preparation.reasons(step)));
    this.#waitFor(scheduler);
    if (spec.ordinals === "ordered") this.#stopSurplus(step, pace, toGo, [...fillable, ...pace.waiting]);
  }

  /** Takes one step of an ordered scale-down after each failed search for the `empty` slots, unless one has data. */
  #stopSurplus(
    step: LeaderStep,
    pace: Pace,
    toGo: ReadonlyMap<PromiseId, unknown>,
    empty: readonly number[],
  ): void {
    const { scheduler } = this.#parts;
    if (!scheduler.isBackingOff(step.now) || scheduler.awaitsVolume) return;
    if (step.isInFlight("award") || step.isInFlight("release")) return;
    // The freed capacity may not help, so the last ready replica stays, unless it must leave its node anyway.
    const [last, other] = step.state.promises.values().filter(isAvailable);
    if (last !== undefined && other === undefined && !toGo.has(last.id)) return;
    const unschedulable = empty.filter((slot) => !step.state.homes.has(slot)).length;
    for (const release of reconcile(step.state, step.isLost, { ...pace, unschedulable }).releases)
      step.propose({ kind: "release", ...release });
  }

  /**
   * Advances a rolling update. A serving replica keeps running until a node is prepared for its replacement.
   */
  #update(step: LeaderStep, outdated: PromiseRecord | undefined): void {
    const { scheduler, preparation } = this.#parts;
    if (outdated === undefined || step.isInFlight("replace")) return preparation.cancel();
    const { spec, promises, specVersion, rollout } = step.state;
    const startsFirstOn = (node: NodeId): boolean =>
      this.#succession.canBegin(step, outdated) &&
      (node !== outdated.node ||
        !isFull(step.state, node) ||
        (waitsForCapacity(spec) && !isEverywhere(spec.place)));
    if (isAvailable(outdated) && !startsFirstOn(outdated.node) && !maySpareReplica(step))
      return preparation.cancel();
    // A replica that is still starting, or whose version has worked, is also kept until a node is prepared.
    const mayRecover = mayFail(rollout) && lastThatRan(rollout)?.templateHash === outdated.templateHash;
    const isWorthKeeping =
      isAvailable(outdated) || (outdated.phase === "backoff" ? mayRecover : outdated.phase !== "completed");
    const node = isWorthKeeping ? preparation.check(step, outdated) : outdated.node;
    const reason = causeText("outdated", { version: specVersion });
    if (spec.update?.strategy === "recreate") {
      const old = [...promises.values()].filter((one) => isServing(one) && isOutdated(step.state, one));
      // A new replica may need the capacity of several old ones.
      const lacksRoom = old.length > 1 && preparation.lacksRoom;
      if (node === undefined && !lacksRoom) return;
      preparation.cancel();
      return step.propose({ kind: "release", promises: old.map(({ id }) => id), reason });
    }
    if (node === undefined) return;
    preparation.cancel();
    if (isAvailable(outdated) && startsFirstOn(node)) {
      scheduler.expect(successorSlot(step.state), node);
      return step.propose({ kind: "replace", replicas: [outdated.replica], reason });
    }
    scheduler.expect(outdated.replica, node);
    step.propose({ kind: "release", promises: [outdated.id], reason });
  }

  /**
   * Merges a component's deadline into the controller's. The component must have advanced in this step. A
   * skipped component's deadline may already be in the past, and would fire repeatedly.
   */
  #waitFor(part: { deadline(): Instant | undefined }): void {
    this.#deadline = earlier(this.#deadline, part.deadline());
  }
}

/** Returns whether `update.maxUnavailable` lets an update stop one more ready replica. */
function maySpareReplica(step: LeaderStep): boolean {
  const { spec, promises } = step.state;
  const max = unavailableMaxOf(spec);
  if (max === undefined || spec.update?.strategy === "recreate") return true;
  const ready = [...promises.values()].filter(
    (one) => isAvailable(one) && one.stop === undefined && !step.isLost(one.node),
  );
  return spec.replicas - ready.length < Math.max(1, max) && !isStopInFlight(step);
}
