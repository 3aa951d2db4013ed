/**
 * Whether replicas have come to stay, as one sees it who looks again and again.
 *
 * A program that ends a moment after its start has been running, too.
 * Its end is told when its next run begins, or after a quarter of a second when that takes longer;
 * and the next run takes about as long to begin as the first one took.
 * So what runs is settled after having gone on for twice the time that it took to come, up to a bound:
 * a service that was there before costs nothing, a new one a third of a second at most.
 * One whose startup or readiness probes have answered is settled at once.
 * One that was started again meanwhile has to go on for longer.
 *
 * All times are measured by whoever looks: the clocks of the nodes, and so `sinceMs`, may be hours off.
 */
import type { PromiseId } from "../../model/ids.ts";
import type { DeploymentView, ReplicaView } from "../../model/views.ts";

/** The quarter of a second, and what it takes to tell. */
const firstRunMsMax = 350;
const laterRunMs = 1_000;

interface Sighting {
  /** At the first sight of it. */
  readonly restartsBefore: number;
  readonly restarts: number;
  /** When it is settled if it goes on as it does; undefined while it is not ready. */
  readonly settledAtMs: number | undefined;
}

export class Settling {
  readonly #beganMs: number;
  readonly #sightings = new Map<PromiseId, Sighting>();

  constructor(nowMs: number) {
    this.#beganMs = nowMs;
  }

  /** Takes in how things are now. */
  look({ replicas, spec }: DeploymentView, nowMs: number): void {
    const isProbed = spec.template.containers.every(
      ({ probes }) => probes.startup !== undefined || probes.readiness !== undefined,
    );
    const newRunMs = isProbed ? 0 : Math.min(firstRunMsMax, 2 * (nowMs - this.#beganMs));
    for (const { promise, ready, restarts } of replicas) {
      const before = this.#sightings.get(promise);
      const restartsBefore = before?.restartsBefore ?? restarts;
      const isSameRun = before?.restarts === restarts && before.settledAtMs !== undefined;
      const settledAtMs = isSameRun
        ? before.settledAtMs
        : nowMs + (restarts > restartsBefore ? laterRunMs : newRunMs);
      this.#sightings.set(promise, {
        restartsBefore,
        restarts,
        settledAtMs: ready ? settledAtMs : undefined,
      });
    }
  }

  /** How long a replica still has to go on as it does, at most 0 once it is settled; undefined while it is not ready. */
  restMs({ promise }: ReplicaView, nowMs: number): number | undefined {
    const settledAtMs = this.#sightings.get(promise)?.settledAtMs;
    return settledAtMs === undefined ? undefined : settledAtMs - nowMs;
  }

  /** How often it was started again since the first look. */
  restartsOf({ promise, restarts }: ReplicaView): number {
    return restarts - (this.#sightings.get(promise)?.restartsBefore ?? restarts);
  }
}
