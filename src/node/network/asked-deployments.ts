/**
 * The deployments whose names this node's replicas have resolved. They stay followed as long as the node has
 * replicas, and are persisted across agent restarts. As a result, a process that resolves a name only once,
 * at startup, can keep using the address.
 */
import * as v from "valibot";
import type { Instant } from "../../core/machine.ts";
import type { DeploymentId } from "../../model/ids.ts";
import { idSchema } from "../../wire/scalars.ts";
import type { Following } from "../following/following.ts";
import { Remembered, type RememberedPorts } from "../turn/remembered.ts";

/** Above this limit, the least recently resolved deployment is evicted. */
const askedMax = 4_096;
/** How long a negative result is cached after the last query for it. */
const absentMs = 30_000;
const sweepMs = 10_000;

export interface AskedDeploymentsPorts extends RememberedPorts {
  readonly following: Pick<Following, "follow" | "unfollow" | "current">;
  readonly hasReplicas: () => boolean;
  /** Called periodically, after unneeded deployments have been unfollowed. */
  readonly swept: () => void;
}

export class AskedDeployments {
  readonly #ports: AskedDeploymentsPorts;
  readonly #record: Remembered<readonly DeploymentId[]>;
  /** The time of each deployment's last lookup, oldest first. */
  readonly #askedAt = new Map<DeploymentId, Instant>();
  #cancel = (): void => {};

  constructor(ports: AskedDeploymentsPorts) {
    this.#ports = ports;
    this.#record = new Remembered(ports, {
      key: "asked-deployments",
      schema: v.array(idSchema),
      subject: "the deployments resolved by this node's replicas",
    });
  }

  async start(): Promise<void> {
    for (const id of (await this.#record.read()) ?? []) this.ask(id);
    this.#sweepLater();
  }

  close(): void {
    this.#cancel();
    this.#record.close();
  }

  /** Records a lookup, and starts following the deployment if necessary. */
  ask(deployment: DeploymentId): void {
    const { clock, following } = this.#ports;
    if (!this.#askedAt.delete(deployment)) following.follow(deployment);
    this.#askedAt.set(deployment, clock.now());
    const [oldest] = this.#askedAt.keys();
    if (this.#askedAt.size > askedMax && oldest !== undefined) this.#forget(oldest);
  }

  #forget(deployment: DeploymentId): void {
    this.#askedAt.delete(deployment);
    this.#ports.following.unfollow(deployment);
  }

  #sweepLater(): void {
    const { clock } = this.#ports;
    this.#cancel = clock.at(clock.now() + sweepMs, () => {
      // By now, the deployments that the previous sweep dropped are no longer followed.
      this.#ports.swept();
      this.#sweep();
      this.#sweepLater();
    });
  }

  #sweep(): void {
    const { clock, following, hasReplicas } = this.#ports;
    const isIdle = !hasReplicas();
    for (const [deployment, askedAt] of this.#askedAt) {
      const followed = following.current(deployment);
      const isAbsent = followed?.endpoints === undefined && followed?.isFresh === true;
      if ((isIdle || isAbsent) && clock.now() >= askedAt + absentMs) this.#forget(deployment);
    }
    this.#record.note(() => (this.#askedAt.size === 0 ? undefined : [...this.#askedAt.keys()].toSorted()));
  }
}
