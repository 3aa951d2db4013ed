/**
 * Tracks replicas that were recently removed from their service. The overlay keeps its routes to them for an
 * hour, so that existing connections can finish.
 */
import type { DeploymentId } from "../../../../model/ids.ts";
import type { Clock } from "../../../../ports/clock.ts";
import type { OverlayReplica } from "../../../../ports/overlay.ts";

const lingerMs = 3_600_000;

interface Lingering {
  readonly replica: OverlayReplica;
  readonly until: number;
}

export class LingeringReplicas {
  readonly #clock: Clock;
  readonly #left = new Map<DeploymentId, readonly Lingering[]>();

  constructor(ports: { readonly clock: Clock }) {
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
   * Records the replicas that were removed from the deployment's service, and drops expired entries. `before`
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
      ...before.map((replica) => ({ replica, until: now + lingerMs })),
    ];
    // If an address has moved to another node, the newest entry wins.
    const byAddress = new Map(left.map((one) => [one.replica.ipv6, one]));
    for (const { ipv6 } of present) byAddress.delete(ipv6);
    const remaining = [...byAddress.values()].filter(({ until }) => until > now);
    if (remaining.length === 0) this.#left.delete(deployment);
    else this.#left.set(deployment, remaining);
  }
}
