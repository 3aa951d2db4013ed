/**
 * Notification of this node's routing components about endpoint changes, one change at a time per deployment.
 * A change is acknowledged to the deployment's leader once all components have applied it.
 */
import type { PendingAck } from "../../core/endpoints/protocol.ts";
import type { Followed } from "../../core/endpoints/machine.ts";
import type { DeploymentId } from "../../model/ids.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import { withTimeout } from "../turn/with-timeout.ts";

/**
 * Called for each change. The returned promise is awaited before the change is acknowledged to the
 * deployment's leader. The leader stops a removed replica only after that ack.
 */
export type EndpointsListener = (followed: Followed) => void | Promise<void>;

export interface EndpointListenersPorts {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly current: (deployment: DeploymentId) => Followed;
  readonly taken: (pendingAck: PendingAck) => void;
}

/** Maximum wait for the listeners. The deployment's leader waits no longer than this for the ack. */
const ackTimeoutMs = 2_000;

export class EndpointListeners {
  readonly #ports: EndpointListenersPorts;
  readonly #listeners = new Set<EndpointsListener>();
  readonly #last = new Set<EndpointsListener>();
  /**
   * Deployments whose listeners are still running. `hasChanged` is true if another change has arrived meanwhile,
   * and `pendingAcks` lists the acks to send once that later change is applied.
   */
  readonly #busy = new Map<DeploymentId, { hasChanged: boolean; readonly pendingAcks: PendingAck[] }>();

  constructor(ports: EndpointListenersPorts) {
    this.#ports = ports;
  }

  listen(listener: EndpointsListener): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  /**
   * Adds a listener that runs after the `listen` listeners have applied a change. The added listener must
   * enforce its own timeout. While it runs, the ack waits, but later changes do not.
   */
  listenLast(listener: EndpointsListener): void {
    this.#last.add(listener);
  }

  isBusy(deployment: DeploymentId): boolean {
    return this.#busy.has(deployment);
  }

  changed(deployment: DeploymentId, pendingAcks: readonly PendingAck[]): void {
    const busy = this.#busy.get(deployment);
    if (busy !== undefined) {
      busy.hasChanged = true;
      busy.pendingAcks.push(...pendingAcks);
      return;
    }
    const followed = this.#ports.current(deployment);
    const pending = notify(this.#listeners, followed);
    if (pending.length > 0) void this.#await(followed, pending, pendingAcks);
    else this.#finish(followed, pendingAcks);
  }

  #finish(followed: Followed, pendingAcks: readonly PendingAck[]): void {
    const ack = (): void => pendingAcks.forEach((pendingAck) => this.#ports.taken(pendingAck));
    const pending = notify(this.#last, followed);
    if (pending.length === 0) ack();
    else void Promise.allSettled(pending).then(ack);
  }

  async #await(
    followed: Followed,
    pending: readonly Promise<void>[],
    pendingAcks: readonly PendingAck[],
  ): Promise<void> {
    const { clock, logger } = this.#ports;
    const { deployment } = followed;
    const busy = { hasChanged: false, pendingAcks: [] };
    this.#busy.set(deployment, busy);
    try {
      await withTimeout(clock, ackTimeoutMs, Promise.all(pending), () => new Error("timed out"));
    } catch (error) {
      logger.warn("failed to apply an endpoint change; connections may still go to removed replicas", {
        deployment,
        error: String(error),
      });
    }
    this.#busy.delete(deployment);
    this.#finish(followed, pendingAcks);
    if (busy.hasChanged) this.changed(deployment, busy.pendingAcks);
  }
}

function notify(listeners: ReadonlySet<EndpointsListener>, followed: Followed): readonly Promise<void>[] {
  return [...listeners].flatMap((listener) => {
    try {
      return listener(followed) ?? [];
    } catch (error) {
      return [Promise.reject(error)];
    }
  });
}
