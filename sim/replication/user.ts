/** The user of a replication storm. Any request may fail, or take effect without a response. */
import type { DeploymentSpec, Mount } from "../../src/model/deployment/spec.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import type { Agent } from "../../src/node/agent.ts";
import { fileSystemDamage } from "./damage.ts";
import type { Fleet } from "./fleet.ts";
import { volumes } from "./transactions.ts";

export const key = { namespace: "default", name: "db" };
const gibibyte = 1024 ** 3;
/** The user gives up a damaged copy after an outage of this length. */
const patienceMs = 60_000;

export type ActionName = keyof User["actions"];

export class User {
  hasCopies = true;
  isFast = false;
  readonly #fleet: Fleet;
  readonly #isPerReplica: boolean;
  readonly #writesThrough: boolean;
  #replicas = 1;
  #version = 0;
  #storageBytes = gibibyte;
  #requests = 0;
  #deletedAt = -Infinity;
  /** True if the declaration after a deletion or a stop was refused. */
  mayBeAbsent = false;

  readonly actions = {
    update: () => {
      this.#version += 1;
      return this.declare();
    },
    restart: () => this.request((agent, requestId) => agent.deployments.restart(key, { requestId })),
    verify: () =>
      this.request((agent, requestId) => agent.deployments.verifyCopies(key, undefined, { requestId })),
    "stop and start": async () => {
      await this.request((agent, requestId) => agent.deployments.scale(key, 0, { requestId }));
      return this.#declareLater();
    },
    scale: () => {
      if (this.#isPerReplica) this.#replicas = 1 + this.#fleet.rng.int(3);
      return this.declare();
    },
    grow: () => {
      this.#storageBytes += gibibyte;
      return this.declare();
    },
    drain: async () => {
      await this.#endDrains();
      const { name } = this.#fleet.pick([...this.#fleet.primaries, ...this.#fleet.world.nodes]);
      this.#fleet.drained.add(name);
      return this.request((agent) => agent.fleet.availabilities.set(name, "draining"));
    },
    move: () => {
      const to = this.#fleet.pick([...this.#fleet.secondaries, ...this.#fleet.world.nodes]).name;
      const replica = this.#fleet.pick([...(this.#fleet.state?.homes.keys() ?? []), 0]);
      return this.request((agent) => agent.moves.begin({ ...key, replica, to }, {}));
    },
    "delete and create": async () => {
      await this.request((agent, requestId) => agent.deployments.delete(key, { requestId }));
      this.#deletedAt = this.#fleet.world.clock.now();
      return this.#declareLater();
    },
    "add or remove copies": () => {
      this.hasCopies = !this.hasCopies;
      return this.declare();
    },
  } satisfies Record<string, () => Promise<boolean>>;

  constructor(fleet: Fleet, isPerReplica: boolean, writesThrough = false) {
    this.#fleet = fleet;
    this.#isPerReplica = isPerReplica;
    this.#writesThrough = writesThrough;
  }

  declare(): Promise<boolean> {
    const mounts = volumes.map((volume): Mount => ({
      kind: "volume",
      volume,
      target: `/${volume}`,
      readOnly: false,
      ...(this.#isPerReplica ? { perReplica: true } : {}),
    }));
    const container = { image: "web", env: { VERSION: String(this.#version) }, mounts };
    const spec: DeploymentSpec = {
      ...key,
      replicas: this.#replicas,
      guarantee: "exclusive",
      template: singleContainer(container, {
        stopTimeoutMs: 1_000,
        // Each update adds or removes the field.
        ...(this.hasCopies && this.#writesThrough && this.#version % 2 === 0 ? { writeThrough: true } : {}),
        ...(this.hasCopies ? { copies: 2 } : {}),
      }),
      ...(this.hasCopies ? { storageBytes: this.#storageBytes } : {}),
      ...(this.hasCopies && this.isFast ? { failover: "fast" } : {}),
    };
    return this.request((agent, requestId) =>
      agent.deployments.declare(spec, { requestId, createOnly: false }),
    );
  }

  /** Ends the drains and declares the latest spec again, with retries. */
  async finish(): Promise<void> {
    for (let attempt = 0; attempt < 20 && !this.#fleet.checker.isOver; attempt++) {
      await this.#endDrains();
      if ((await this.declare()) && this.#fleet.drained.size === 0) return;
      await this.#fleet.run(2_000);
    }
  }

  /**
   * Makes the decisions about damage that Muster leaves to a user. Only `verify` finds damage inside a
   * secondary's file system, and a slot that has lost its record cannot know what a lost copy had.
   */
  async repair(): Promise<void> {
    const fleet = this.#fleet;
    for (let replica = 0; replica < this.#replicas; replica++) {
      const record = fleet.state?.copies.get(replica);
      const damage = fleet.damage.unrepaired.get(replica);
      const [intact] = fleet.intactHolders(replica);
      if (record?.difference !== undefined && intact !== undefined) {
        const choice = { replica, node: intact.name, mayLoseWrites: true };
        fleet.world.trace(`user: keep ${intact.name}`);
        await this.request((agent, requestId) => agent.deployments.keepCopy(key, choice, { requestId }));
      } else if (damage === undefined) continue;
      else if (record !== undefined && (record.failure === undefined || this.#deletedAt < damage.at)) {
        if (fileSystemDamage.includes(damage.kind)) await this.actions.verify();
      } else if (fleet.world.clock.now() - fleet.checker.acknowledgedAt(replica) > patienceMs) {
        const { name } = damage.node;
        fleet.world.trace(`user: forget ${name}`);
        await this.request((agent, requestId) => agent.deployments.forgetData(key, name, { requestId }));
      }
    }
  }

  /** Sends a request to one of the nodes, and returns whether it succeeded in time. */
  async request(
    send: (agent: Agent, requestId: string) => Promise<object>,
    nodes = this.#fleet.world.nodes,
  ): Promise<boolean> {
    const fleet = this.#fleet;
    const agents = nodes.flatMap(({ agent, life }) => (agent === undefined || life.isStopped ? [] : [agent]));
    if (agents.length === 0) return false;
    let response: object | undefined;
    send(fleet.pick(agents), `r${++this.#requests}`).then(
      (value) => (response = value),
      (error: unknown) => (response = { error: String(error) }),
    );
    await fleet.run(10_000, () => response !== undefined);
    fleet.world.trace(`response: ${JSON.stringify(response)}`);
    return response !== undefined && !("error" in response);
  }

  async #declareLater(): Promise<boolean> {
    await this.#fleet.run(this.#fleet.pick([0, 1_000, 8_000]));
    this.mayBeAbsent = !(await this.declare());
    return !this.mayBeAbsent;
  }

  async #endDrains(): Promise<void> {
    for (const name of this.#fleet.drained)
      if (await this.request((agent) => agent.fleet.availabilities.set(name, "open")))
        this.#fleet.drained.delete(name);
  }
}
