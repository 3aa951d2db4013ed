/**
 * The definition of "running" that all waits share: a replica runs once it has succeeded, or has stayed ready
 * over repeated polls ("settled").
 *
 * A process that crashes right after its start is briefly reported as running. The crash becomes visible when
 * the container has restarted, which takes about as long as the first start, or after 250 ms at the latest. A
 * replica is therefore settled once it has run for twice its startup time, up to `firstRunMsMax`. A replica
 * that was already running adds no delay. A replica whose startup or readiness probes have succeeded is
 * settled immediately. A replica that restarts during the wait must run for `laterRunMs`.
 *
 * All times are measured on the client's monotonic clock, because a node's clock, and therefore a replica's
 * `sinceMs`, may be hours off.
 */
import { isReadyOrDone } from "../../model/cohort/promise.ts";
import { crashLoopRestarts } from "../../model/deployment/crash-loop.ts";
import { isStopped } from "../../model/deployment/replica-count.ts";
import { isScheduledJob, workloadOf } from "../../model/deployment/workload.ts";
import type { PromiseId } from "../../model/ids.ts";
import { awaitsUpdate, isBeingRemoved } from "../../model/problems/diagnosis.ts";
import type { DeploymentView, ReplicaView } from "../../model/views.ts";
import { findCause } from "../../model/causes/parse.ts";

/**
 * The 250 ms within which a node reports a container's exit, plus the time for that status to reach the
 * client.
 */
const firstRunMsMax = 350;
const laterRunMs = 1_000;

interface Observation {
  /** The restart count at the first poll. */
  readonly restartsBefore: number;
  readonly restarts: number;
  /** The first poll of the present run, and the time until it is settled. Undefined while it is not ready. */
  readonly run: { readonly sinceMs: number; readonly settleMs: number } | undefined;
  /** The first poll at which the replica ran without being ready, and the first at which it was stopping. */
  readonly startedMs: number | undefined;
  readonly stoppingMs: number | undefined;
  /** The last poll within the start period of the image's health check, which only the node knows. */
  readonly inStartPeriodMs: number | undefined;
  readonly polledMs: number;
}

/** All methods describe the last poll of the replica. */
export class Settling {
  readonly #beganMs: number;
  readonly #observations = new Map<PromiseId, Observation>();

  /** Omit `beganMs` if containers may have started before the wait, so that their startup time is unknown. */
  constructor(beganMs = -Infinity) {
    this.#beganMs = beganMs;
  }

  /** Records one poll. */
  observe({ replicas, spec }: DeploymentView, nowMs = performance.now()): void {
    const isProbed = spec.template.containers.every(
      ({ probes }) => probes.startup !== undefined || probes.readiness !== undefined,
    );
    const newRunMs = isProbed ? 0 : Math.min(firstRunMsMax, 2 * (nowMs - this.#beganMs));
    for (const replica of replicas) {
      const { promise, phase, ready, restarts, message } = replica;
      const before = this.#observations.get(promise);
      const restartsBefore = before?.restartsBefore ?? restarts;
      const sameRun = before?.restarts === restarts ? before.run : undefined;
      const settleMs = restarts > restartsBefore ? laterRunMs : newRunMs;
      this.#observations.set(promise, {
        restartsBefore,
        restarts,
        run: ready ? (sameRun ?? { sinceMs: nowMs, settleMs }) : undefined,
        startedMs: before?.startedMs ?? (phase === "running" && !ready ? nowMs : undefined),
        stoppingMs: before?.stoppingMs ?? (isBeingRemoved(replica) ? nowMs : undefined),
        inStartPeriodMs: findCause(message, "in-start-period") ? nowMs : before?.inStartPeriodMs,
        polledMs: nowMs,
      });
    }
  }

  /** Drops the replicas that no poll has seen since `sinceMs`, for a caller that polls forever. */
  forgetBefore(sinceMs: number): void {
    for (const [promise, { polledMs }] of this.#observations)
      if (polledMs < sinceMs) this.#observations.delete(promise);
  }

  /** Returns for how long the polls have seen the replica ready without a restart. */
  uptimeMs({ promise }: ReplicaView): number {
    const { run, polledMs = 0 } = this.#observations.get(promise) ?? {};
    return run === undefined ? 0 : polledMs - run.sinceMs;
  }

  /** Returns the time since an event in the replica's life, or Infinity if no poll has seen that event. */
  elapsedMs({ promise }: ReplicaView, since: "startedMs" | "stoppingMs" | "inStartPeriodMs"): number {
    const seen = this.#observations.get(promise);
    return (seen?.polledMs ?? 0) - (seen?.[since] ?? -Infinity);
  }

  /**
   * Returns how much longer the replica must run: 0 once it is settled, and Infinity while it is not ready.
   * `watchMs` is a minimum uptime.
   */
  remainingMs(replica: ReplicaView, watchMs = 0): number {
    if (!isReadyOrDone(replica)) return Infinity;
    if (replica.phase === "completed") return 0;
    const settleMs = this.#observations.get(replica.promise)?.run?.settleMs ?? Infinity;
    return Math.max(0, Math.max(settleMs, watchMs) - this.uptimeMs(replica));
  }

  /** Returns the settled replicas of any version, for waits that do not change the version. */
  running({ replicas }: DeploymentView, watchMs = 0): readonly ReplicaView[] {
    return replicas.filter((replica) => this.remainingMs(replica, watchMs) === 0);
  }

  /** Returns whether the desired replicas run the current version, or a job's run has succeeded. */
  runsCurrentVersion(view: DeploymentView, watchMs = 0): boolean {
    const { spec, job, templateHash } = view;
    if (view.heldUpdate !== undefined) return false;
    if (isStopped(spec) || isScheduledJob(spec) || job?.isPaused) return true;
    if (workloadOf(spec).kind === "job")
      return job?.last?.templateHash === templateHash && job.last.result === "ok";
    const current = this.running(view, watchMs).filter((one) => !awaitsUpdate(view, one));
    return view.awaits === undefined && current.length >= view.desired;
  }

  /** Returns the number of restarts since the first poll. */
  restartsOf({ promise, restarts }: ReplicaView): number {
    return restarts - (this.#observations.get(promise)?.restartsBefore ?? restarts);
  }

  isCrashLooping(replica: ReplicaView): boolean {
    return this.restartsOf(replica) > crashLoopRestarts;
  }
}
