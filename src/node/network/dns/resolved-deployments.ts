/**
 * The deployments whose names this node's replicas have resolved. The node follows these deployments
 * (subscribes to their endpoints) as long as it runs any replica, even across agent restarts. As a result, a
 * process that resolves a name only once, at startup, can keep using the address.
 */
import * as v from "valibot";
import type { Instant } from "../../../core/machine.ts";
import type { DeploymentId } from "../../../model/ids.ts";
import { idSchema } from "../../../wire/schemas/scalars.ts";
import type { EndpointsDriver } from "../../endpoints/endpoints-driver.ts";
import { PersistedRecord, type PersistedRecordPorts } from "../../turn/persisted-record.ts";

/** Above this limit, the least recently resolved deployment is evicted. */
const resolvedMax = 4_096;
/**
 * How long a deployment stays followed after its last lookup, if the deployment does not exist or this node
 * has no replicas.
 */
const absentMs = 30_000;
const sweepIntervalMs = 10_000;

export interface ResolvedDeploymentsPorts extends PersistedRecordPorts {
  readonly endpointsDriver: Pick<EndpointsDriver, "follow" | "unfollow" | "current">;
  readonly hasReplicas: () => boolean;
  /** Called periodically, after unneeded deployments have been unfollowed. */
  readonly swept: () => void;
}

export class ResolvedDeployments {
  readonly #ports: ResolvedDeploymentsPorts;
  readonly #record: PersistedRecord<readonly DeploymentId[]>;
  /** The time of each deployment's last lookup, oldest first. */
  readonly #resolvedAt = new Map<DeploymentId, Instant>();
  #cancel = (): void => {};

  constructor(ports: ResolvedDeploymentsPorts) {
    this.#ports = ports;
    this.#record = new PersistedRecord(ports, {
      key: "asked-deployments",
      schema: v.array(idSchema),
      subject: "the deployments resolved by this node's replicas",
    });
  }

  async start(): Promise<void> {
    for (const id of (await this.#record.read()) ?? []) this.request(id);
    this.#scheduleSweep();
  }

  close(): void {
    this.#cancel();
    this.#record.close();
  }

  get all(): ReadonlyMap<DeploymentId, Instant> {
    return this.#resolvedAt;
  }

  /** Records a lookup, and starts following the deployment if necessary. */
  request(deployment: DeploymentId): void {
    const { clock, endpointsDriver } = this.#ports;
    if (!this.#resolvedAt.delete(deployment)) endpointsDriver.follow(deployment);
    this.#resolvedAt.set(deployment, clock.now());
    const [oldest] = this.#resolvedAt.keys();
    if (this.#resolvedAt.size > resolvedMax && oldest !== undefined) this.#forget(oldest);
  }

  #forget(deployment: DeploymentId): void {
    this.#resolvedAt.delete(deployment);
    this.#ports.endpointsDriver.unfollow(deployment);
  }

  #scheduleSweep(): void {
    const { clock } = this.#ports;
    this.#cancel = clock.at(clock.now() + sweepIntervalMs, () => {
      // Unfollowing takes effect with a delay. So `swept` is called first, and cleans up after the previous
      // sweep.
      this.#ports.swept();
      this.#sweep();
      this.#scheduleSweep();
    });
  }

  #sweep(): void {
    const { clock, endpointsDriver, hasReplicas } = this.#ports;
    const isIdle = !hasReplicas();
    for (const [deployment, resolvedAt] of this.#resolvedAt) {
      const followed = endpointsDriver.current(deployment);
      const isAbsent = followed?.endpoints === undefined && followed?.isFresh === true;
      if ((isIdle || isAbsent) && clock.now() >= resolvedAt + absentMs) this.#forget(deployment);
    }
    this.#record.saveInBackground(() =>
      this.#resolvedAt.size === 0 ? undefined : [...this.#resolvedAt.keys()].toSorted(),
    );
  }
}
