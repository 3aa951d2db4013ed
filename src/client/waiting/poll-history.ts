/**
 * Remembers what a wait's polls have seen of each replica. All times are measured on the client's monotonic clock,
 * because a node's clock, and therefore a replica's `sinceMs`, may be hours off.
 */
import { crashLoopRestarts } from "../../model/deployment/crash-loop.ts";
import type { PromiseId } from "../../model/ids.ts";
import { isBeingRemoved } from "../../model/problems/diagnosis.ts";
import type { DeploymentView, ReplicaView } from "../../model/views.ts";
import { findCause } from "../../model/causes/parse.ts";

interface Observation {
  /** The restart count at the first poll. */
  readonly restartsBefore: number;
  readonly restarts: number;
  /** The first poll of the present run. Undefined while the replica is not ready. */
  readonly readyMs: number | undefined;
  /** The first poll at which the replica ran without being ready, and the first at which it was stopping. */
  readonly startedMs: number | undefined;
  readonly stoppingMs: number | undefined;
  /** The last poll within the start period of the image's health check, which only the node knows. */
  readonly inStartPeriodMs: number | undefined;
  readonly polledMs: number;
}

/** All methods describe the last poll of the replica. */
export class PollHistory {
  readonly #observations = new Map<PromiseId, Observation>();

  /** Records one poll. */
  observe({ replicas }: DeploymentView, nowMs = performance.now()): void {
    for (const replica of replicas) {
      const { promise, phase, ready, restarts, message } = replica;
      const before = this.#observations.get(promise);
      const restartsBefore = before?.restartsBefore ?? restarts;
      const readyMs = before?.restarts === restarts ? before.readyMs : undefined;
      this.#observations.set(promise, {
        restartsBefore,
        restarts,
        readyMs: ready ? (readyMs ?? nowMs) : undefined,
        startedMs: before?.startedMs ?? (phase === "running" && !ready ? nowMs : undefined),
        stoppingMs: before?.stoppingMs ?? (isBeingRemoved(replica) ? nowMs : undefined),
        inStartPeriodMs: findCause(message, "in-start-period") ? nowMs : before?.inStartPeriodMs,
        polledMs: nowMs,
      });
    }
  }

  /** Returns the time since an event in the replica's life, or Infinity if no poll has seen that event. */
  elapsedMs(
    { promise }: ReplicaView,
    since: "readyMs" | "startedMs" | "stoppingMs" | "inStartPeriodMs",
  ): number {
    const seen = this.#observations.get(promise);
    return (seen?.polledMs ?? 0) - (seen?.[since] ?? -Infinity);
  }

  /** Returns the number of restarts since the first poll. */
  restartsOf({ promise, restarts }: ReplicaView): number {
    return restarts - (this.#observations.get(promise)?.restartsBefore ?? restarts);
  }

  isCrashLooping(replica: ReplicaView): boolean {
    return this.restartsOf(replica) > crashLoopRestarts;
  }
}
