/**
 * The time limit for clients of a deployment that may sleep and has no ready replica. Each node measures the
 * time itself, because the node drops a dead machine's replicas even while the deployment has no leader.
 */
import type { Instant } from "../../core/machine.ts";
import type { DeploymentId } from "../../model/ids.ts";
import type { DeploymentEndpoints } from "../../model/network/endpoints.ts";
import type { Clock } from "../../ports/clock.ts";

export interface ClientWaitsPorts {
  readonly clock: Clock;
  /** Called when the deployment has had no replica for `waitMs`. */
  readonly expired: (deployment: DeploymentId) => void;
}

export class ClientWaits {
  readonly #ports: ClientWaitsPorts;
  readonly #empty = new Map<DeploymentId, { readonly since: Instant; readonly cancel?: () => void }>();
  #isClosed = false;

  constructor(ports: ClientWaitsPorts) {
    this.#ports = ports;
  }

  /**
   * Records how many replicas this node can route to. Returns whether a client that finds no replica should
   * wait instead of being refused.
   */
  update({ deployment, waitMs, clientsWait }: DeploymentEndpoints, replicas: number): boolean {
    const { clock, expired } = this.#ports;
    const since = this.#empty.get(deployment)?.since ?? clock.now();
    this.remove(deployment);
    if (waitMs === undefined || clientsWait !== true) return false;
    if (replicas > 0 || this.#isClosed) return true;
    if (clock.now() >= since + waitMs) {
      this.#empty.set(deployment, { since });
      return false;
    }
    this.#empty.set(deployment, { since, cancel: clock.at(since + waitMs, () => expired(deployment)) });
    return true;
  }

  remove(deployment: DeploymentId): void {
    this.#empty.get(deployment)?.cancel?.();
    this.#empty.delete(deployment);
  }

  close(): void {
    this.#isClosed = true;
    for (const deployment of this.#empty.keys()) this.remove(deployment);
  }
}
