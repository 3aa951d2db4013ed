/** Allows the overlay to remove the leftovers of the previous agent run, once the desired state is known. */
import type { Instant } from "../../core/machine.ts";
import type { NodeId } from "../../model/ids.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Overlay } from "../../ports/overlay.ts";
import type { EndpointsDriver } from "../endpoints/endpoints-driver.ts";
import type { Discovery } from "../fleet/discovery/discovery.ts";

export interface StartupCleanupPorts {
  readonly clock: Clock;
  readonly discovery: Pick<Discovery, "subscribe">;
  readonly overlay: Pick<Overlay, "settled">;
  readonly endpointsDriver: Pick<EndpointsDriver, "all">;
}

const retryMs = 5_000;
/**
 * Minimum time after startup before leftover network configuration from the previous agent run is removed. In
 * a healthy fleet, all leaders have sent their endpoints within this time.
 */
const settleMs = 15_000;
/**
 * After this time, leftover network configuration is removed even if the leader of a followed deployment has
 * never sent its endpoints.
 */
const settleMaxMs = 600_000;

export class StartupCleanup {
  readonly #ports: StartupCleanupPorts;
  #startedAt: Instant = Infinity;
  #isDone = false;

  constructor(ports: StartupCleanupPorts) {
    this.#ports = ports;
  }

  /** Keeps the previous run's peers in the view until the cleanup, so that a restart closes no tunnel. */
  start(peers: readonly NodeId[]): void {
    this.#ports.discovery.subscribe("former peers", peers);
    this.#startedAt = this.#ports.clock.now();
  }

  /** The time at which to call `runIfDue` again. */
  get deadline(): Instant {
    return this.#isDone ? Infinity : Math.max(this.#startedAt + settleMs, this.#ports.clock.now() + retryMs);
  }

  async runIfDue(): Promise<void> {
    if (this.#isDone) return;
    const forMs = this.#ports.clock.now() - this.#startedAt;
    const isFresh = (): boolean => this.#ports.endpointsDriver.all().every((followed) => followed.isFresh);
    if (forMs < settleMaxMs && !(forMs >= settleMs && isFresh())) return;
    await this.#ports.overlay.settled();
    this.#ports.discovery.subscribe("former peers", []);
    this.#isDone = true;
  }
}
