/**
 * Tracks replicas that were recently removed from their service. The overlay keeps its routes to them for an
 * hour, so that existing connections can finish.
 */
import type { DeploymentId } from "../../../../model/ids.ts";
import type { Clock } from "../../../../ports/clock.ts";
import type { OverlayReplica } from "../../../../ports/overlay.ts";

const lingerMs = 3_600_000;
/** Only the most recently removed services keep their routes for the whole hour. */
const removedServicesMax = 256;
const shortLingerMs = 120_000;

interface Lingering {
  readonly replica: OverlayReplica;
  readonly since: number;
}

export class LingeringReplicas {
  readonly #clock: Pick<Clock, "now">;
  /** In the order of the last update. */
  readonly #left = new Map<DeploymentId, readonly Lingering[]>();

  constructor(ports: { readonly clock: Pick<Clock, "now"> }) {
    this.#clock = ports.clock;
  }

  /** The deployments that have lingering replicas, including deleted deployments. */
  get deployments(): readonly DeploymentId[] {
    return [...this.#left.keys()];
  }

  all(): readonly OverlayReplica[] {
    return this.deployments.flatMap((deployment) => this.of(deployment));
  }

  of(deployment: DeploymentId): readonly OverlayReplica[] {
    return (this.#left.get(deployment) ?? []).map(({ replica }) => replica);
  }

  /**
   * Records the replicas that were removed from the deployment's service. `before`
   * and `present` are the previous and current replicas.
   */
  update(
    deployment: DeploymentId,
    before: readonly OverlayReplica[],
    present: readonly OverlayReplica[],
  ): void {
    const now = this.#clock.now();
    const left = [
      ...(this.#left.get(deployment) ?? []),
      ...before.map((replica) => ({ replica, since: now })),
    ];
    // If an address has moved to another node, the newest entry wins.
    const byAddress = new Map(left.map((one) => [one.replica.ipv6, one]));
    for (const { ipv6 } of present) byAddress.delete(ipv6);
    this.#left.delete(deployment);
    if (byAddress.size > 0) this.#left.set(deployment, [...byAddress.values()]);
  }

  /** Drops expired replicas, and returns their deployments. `services` has the services that still exist. */
  expire(services: Pick<ReadonlySet<DeploymentId>, "has">): readonly DeploymentId[] {
    const now = this.#clock.now();
    const excess = new Set(
      this.deployments.filter((one) => !services.has(one)).slice(0, -removedServicesMax),
    );
    const changed: DeploymentId[] = [];
    for (const [deployment, left] of this.#left) {
      const keptMs = excess.has(deployment) ? shortLingerMs : lingerMs;
      const remaining = left.filter(({ since }) => now < since + keptMs);
      if (remaining.length === left.length) continue;
      changed.push(deployment);
      if (remaining.length === 0) this.#left.delete(deployment);
      else this.#left.set(deployment, remaining);
    }
    return changed;
  }
}
