/**
 * The deployments that replicas of this node have asked for by name. They stay followed for as long as the node has replicas, and are
 * known to the next agent: a program that looks a name up once, when it starts, goes on reaching what is behind it.
 */
import * as v from "valibot";
import type { Instant } from "../../core/machine.ts";
import type { DeploymentId } from "../../model/ids.ts";
import { idSchema } from "../../wire/scalars.ts";
import type { Following } from "../following/following.ts";
import { Remembered, type RememberedPorts } from "../turn/remembered.ts";

/** Past this the one that was asked for the longest ago goes. */
const askedMax = 4_096;
/** How long the answer that there is none is kept at hand for who goes on asking. */
const absentMs = 30_000;
const sweepMs = 10_000;

export interface AskedDeploymentsPorts extends RememberedPorts {
  readonly following: Pick<Following, "follow" | "unfollow" | "current">;
  readonly hasReplicas: () => boolean;
  /** Called now and then, when what is not needed any more has been let go. */
  readonly swept: () => void;
}

export class AskedDeployments {
  readonly #ports: AskedDeploymentsPorts;
  readonly #record: Remembered<readonly DeploymentId[]>;
  /** When each was asked for last, the one of the longest ago first. */
  readonly #askedAt = new Map<DeploymentId, Instant>();
  #cancel = (): void => {};

  constructor(ports: AskedDeploymentsPorts) {
    this.#ports = ports;
    this.#record = new Remembered(ports, {
      key: "asked-deployments",
      schema: v.array(idSchema),
      subject: "the deployments that its replicas asked for",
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

  /** The node follows it from here on. */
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
      // What was let go the last time is not followed any more by now.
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
