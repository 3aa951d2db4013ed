/**
 * The autoscaler. The leader of a deployment with `scale` polls the replicas' nodes for the last minute of
 * CPU usage and proposes the result of `decide`.
 */
import type { NodeId, PromiseId } from "../../../model/ids.ts";
import { pastStepMs, type ContainerPast } from "../../../model/usage/past-usage.ts";
import { isAutoscaled, reservedCpuOf } from "../../../model/deployment/autoscaling.ts";
import type { Instant } from "../../machine.ts";
import { isRunning, isServing, type CohortState, type PromiseRecord } from "../state.ts";
import type { LeaderStep } from "../leader/leader-step.ts";
import { decide, type Recommendations } from "./decide.ts";
import type { Scale } from "../../../model/deployment/spec.ts";
import { isOutdated } from "../versions/kept-versions.ts";

/** Number of samples in one minute. */
const steps = 6;
/** Minimum number of samples. On a busy node, one late reading invalidates two samples. */
const samplesMin = steps - 2;

export class Autoscaler {
  #nextAt: Instant | undefined;
  /** Responses to the current poll, by queried node. */
  #responses: Map<NodeId, readonly ContainerPast[] | undefined> | undefined;
  /**
   * The time since which each replica has been ready in its current run. CPU usage during startup does not
   * count as load.
   */
  #ready = new Map<PromiseId, { readonly since: Instant; readonly restarts: number }>();
  #recommendations: Recommendations = [];
  #specVersion = 0;
  #loadPercent: number | undefined;

  get loadPercent(): number | undefined {
    return this.#loadPercent;
  }

  deadline(): Instant | undefined {
    return this.#nextAt;
  }

  recordResponse(node: NodeId, containers: readonly ContainerPast[]): void {
    if (this.#responses?.has(node) === true) this.#responses.set(node, containers);
  }

  advance(step: LeaderStep): void {
    const { state, now } = step;
    const { spec } = state;
    if (state.status !== "active" || !isAutoscaled(spec)) {
      this.#nextAt = this.#responses = this.#loadPercent = undefined;
      return;
    }
    const isDue = now >= (this.#nextAt ?? now);
    const responses = this.#responses;
    if (responses !== undefined && (isDue || responses.values().every((one) => one !== undefined))) {
      this.#responses = undefined;
      this.#conclude(step, spec.scale, responses);
    }
    if (isDue) this.#poll(step);
  }

  #poll({ state, now, emit }: LeaderStep): void {
    // Skip the warm-up period for replicas that were ready before this leader's first poll. The number of
    // samples on their nodes shows whether they have run long enough.
    const since = this.#nextAt === undefined ? -Infinity : now;
    const promises = [...state.promises.values()];
    this.#ready = new Map(
      promises.flatMap((promise) => {
        const { id, restarts } = promise;
        const before = this.#ready.get(id);
        if (before?.restarts === restarts) return [[id, before] as const];
        return hasServed(state, promise) ? [[id, { since, restarts }] as const] : [];
      }),
    );
    this.#nextAt = now + pastStepMs;
    this.#responses = new Map(
      promises.filter((one) => this.#isMeasured(one)).map(({ node }) => [node, undefined]),
    );
    const { namespace, name } = state.spec;
    for (const to of this.#responses.keys()) emit({ kind: "ask-load", to, namespace, name, steps });
  }

  /**
   * A replica is measured once it has been ready since its last start. Current readiness is not required,
   * because a replica under load may be too busy to pass its readiness probe.
   */
  #isMeasured(promise: PromiseRecord): boolean {
    return isStarted(promise) && this.#ready.get(promise.id)?.restarts === promise.restarts;
  }

  #conclude(
    step: LeaderStep,
    scale: Scale,
    responses: ReadonlyMap<NodeId, readonly ContainerPast[] | undefined>,
  ): void {
    const { state, now } = step;
    const { replicas, template } = state.spec;
    // A rollback may restore a version that reserves no CPU.
    const reserved = reservedCpuOf(template);
    const counted = [...state.promises.values()].filter((one) => isRunning(one) || this.#isMeasured(one));
    const percents = counted.flatMap((promise) => {
      if (promise.sleep === "asleep") return [0];
      const seen = this.#ready.get(promise.id);
      const isWarm = seen?.restarts === promise.restarts && now >= seen.since + steps * pastStepMs;
      const millis = isWarm ? usedBy(state, promise, responses.get(promise.node) ?? []) : undefined;
      return millis === undefined || reserved === 0 ? [] : [(100 * millis) / reserved];
    });
    const unmeasured = counted.length - percents.length;
    // Recommendations for another spec version do not apply to this one.
    const recommendations = state.specVersion === this.#specVersion ? this.#recommendations : [];
    const decision = decide(
      { scale, replicas, percents, unmeasured, isUpdating: isUpdating(state) },
      recommendations,
      now,
    );
    this.#specVersion = state.specVersion;
    this.#recommendations = decision.recommendations;
    const loadPercent = (this.#loadPercent = decision.loadPercent);
    const wasOverloaded = state.isOverloaded === true;
    const isOverloaded = decision.isOverloaded ?? wasOverloaded;
    const hasChanged = decision.replicas !== replicas || isOverloaded !== wasOverloaded;
    if (!hasChanged || loadPercent === undefined || step.isInFlight("sized")) return;
    const { specVersion } = state;
    step.propose({
      kind: "sized",
      specVersion,
      from: replicas,
      to: decision.replicas,
      loadPercent,
      isOverloaded,
    });
  }
}

function isStarted({ stage, phase }: PromiseRecord): boolean {
  return stage === "promised" && phase === "running";
}

/**
 * Returns whether the replica is ready, or was ready at some time since its last start. A new leader learns
 * about earlier readiness from the event history.
 */
function hasServed({ history }: CohortState, promise: PromiseRecord): boolean {
  if (isRunning(promise) || !isStarted(promise)) return isRunning(promise);
  const events = history.filter((event) => event.promise === promise.id);
  const start = events.findLast(({ kind }) => kind === "running");
  const since = events.filter(({ index }) => index >= (start?.index ?? 0));
  // The log entry that reports a start also adds an `unready` event, unless the replica was ready
  // immediately.
  const wasReadyAtStart =
    start !== undefined && !since.some(({ kind, index }) => kind === "unready" && index === start.index);
  return wasReadyAtStart || since.some(({ kind }) => kind === "ready");
}

/**
 * Returns the CPU usage of all the replica's containers in millicores, or undefined if any container has too
 * few samples.
 */
function usedBy(
  { templates }: CohortState,
  { replica, templateHash }: PromiseRecord,
  reported: readonly ContainerPast[],
): number | undefined {
  const containers = templates.get(templateHash)?.containers;
  if (containers === undefined) return undefined;
  let millis = 0;
  for (const { name } of containers) {
    const past = reported.find((one) => one.replica === replica && one.container === name);
    const figures = past?.cpuMillis.filter((figure) => figure !== null) ?? [];
    if (figures.length < samplesMin) return undefined;
    millis += figures.reduce((sum, figure) => sum + figure, 0) / figures.length;
  }
  return millis;
}

/**
 * Returns whether an update is progressing. A paused or unschedulable update does not count: it may last
 * forever, and scaling down may be what unblocks it.
 */
function isUpdating(state: CohortState): boolean {
  const { promises, rollout, unplaced } = state;
  const hasOutdated = promises.values().some((one) => isServing(one) && isOutdated(state, one));
  return hasOutdated && rollout?.isPaused !== true && unplaced.key === "";
}
