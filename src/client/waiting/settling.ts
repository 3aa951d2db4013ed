/**
 * A check, over repeated polls, of whether replicas are running stably ("settled").
 *
 * A process that crashes right after its start is briefly reported as running. The crash becomes visible when
 * the container has restarted, which takes about as long as the first start, or after 250 ms at the latest. A
 * replica is therefore settled once it has run for twice its startup time, up to `firstRunMsMax`. A replica
 * that was already running adds no delay. A replica whose startup or readiness probes have succeeded is
 * settled immediately. A replica that restarts during the wait must run for `laterRunMs`.
 *
 * All times are measured on the client, because a node's clock, and therefore a replica's `sinceMs`, may be
 * hours off.
 */
import type { PromiseId } from "../../model/ids.ts";
import type { DeploymentView, ReplicaView } from "../../model/views.ts";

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
  /** When the replica will be settled if it keeps running. Undefined while it is not ready. */
  readonly settledAtMs: number | undefined;
}

export class Settling {
  readonly #beganMs: number;
  readonly #observations = new Map<PromiseId, Observation>();

  constructor(nowMs: number) {
    this.#beganMs = nowMs;
  }

  /** Records one poll. */
  observe({ replicas, spec }: DeploymentView, nowMs: number): void {
    const isProbed = spec.template.containers.every(
      ({ probes }) => probes.startup !== undefined || probes.readiness !== undefined,
    );
    const newRunMs = isProbed ? 0 : Math.min(firstRunMsMax, 2 * (nowMs - this.#beganMs));
    for (const { promise, ready, restarts } of replicas) {
      const before = this.#observations.get(promise);
      const restartsBefore = before?.restartsBefore ?? restarts;
      const isSameRun = before?.restarts === restarts && before.settledAtMs !== undefined;
      const settledAtMs = isSameRun
        ? before.settledAtMs
        : nowMs + (restarts > restartsBefore ? laterRunMs : newRunMs);
      this.#observations.set(promise, {
        restartsBefore,
        restarts,
        settledAtMs: ready ? settledAtMs : undefined,
      });
    }
  }

  /**
   * Returns how much longer the replica must run: 0 or less once it is settled, and undefined while it is not
   * ready.
   */
  remainingMs({ promise }: ReplicaView, nowMs: number): number | undefined {
    const settledAtMs = this.#observations.get(promise)?.settledAtMs;
    return settledAtMs === undefined ? undefined : settledAtMs - nowMs;
  }

  /** Returns the number of restarts since the first poll. */
  restartsOf({ promise, restarts }: ReplicaView): number {
    return restarts - (this.#observations.get(promise)?.restartsBefore ?? restarts);
  }
}
