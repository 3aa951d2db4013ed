/** A fleet whose program starts slowly, with a check that no node loses its route to a replica that serves. */
import { expect } from "bun:test";
import { waitingProgram } from "../../src/adapters/runtimes/memory-machine.ts";
import { checked } from "../../src/cli/deployments/run/flags-to-spec.ts";
import type { WrittenFields } from "../../src/manifest/tables/field.ts";
import { defined } from "../../src/model/assert.ts";
import { replicaLabel } from "../../src/model/container/labels.ts";
import { deploymentIdOf } from "../../src/wire/encoding/digest.ts";
import { runSeed } from "../../test/rounds.ts";
import { agentOf, bootWorld, world } from "../storage/harness.ts";
import { isolate } from "../workloads/exclusive.ts";
import type { SimulatedNode, WorldOptions } from "../world/world.ts";
import { keyOf, resultOf } from "./harness.ts";

export const probe = { exec: ["probe"], period: "1s", timeout: "1s", failureThreshold: "1" };
const web = deploymentIdOf("default", "web");

export class SlowService {
  /** The time that a new container needs until it serves. The first containers serve at once. */
  startMs = 0;
  /** Whether new containers exit with an error. */
  crashes = false;
  originals: readonly string[] = [];
  readonly servesAt = new Map<string, number>();
  #victim: SimulatedNode | undefined;
  #fields: WrittenFields = {};

  static async start(
    fields: WrittenFields = {},
    { leads = false, ...options }: Partial<WorldOptions> & { readonly leads?: boolean } = {},
  ): Promise<SlowService> {
    const service = new SlowService();
    await service.#boot(options);
    await service.apply({
      name: "web",
      image: "web",
      ports: ["8080:80"],
      probes: { readiness: probe },
      ...fields,
    });
    await world.run(3_000);
    const { steward } = await service.view();
    const holders = world.running().map(({ node }) => node);
    service.#victim = holders.find(({ id }) => (id === steward) === leads) ?? holders[0];
    service.originals = service.containers;
    service.startMs = 20_000;
    return service;
  }

  /** The node that has the outage. */
  get victim(): SimulatedNode {
    return defined(this.#victim, "a node with a replica");
  }

  /** An agent on the majority's side. */
  get agent() {
    return agentOf(
      defined(
        world.live.find((node) => node !== this.#victim),
        "another node",
      ),
    );
  }

  /** The IDs of the running containers. A restarted container has a new ID. */
  get containers(): readonly string[] {
    return world.nodes.flatMap((node) => runningOn(node).map(({ id }) => id)).toSorted();
  }

  view() {
    return resultOf(this.agent.deployments.inspect(keyOf("web")));
  }

  async apply(changes: WrittenFields): Promise<void> {
    this.#fields = { ...this.#fields, ...changes };
    const options = { requestId: `at ${world.clock.now()}`, createOnly: false };
    await resultOf(this.agent.deployments.declare(checked(this.#fields, "default"), options));
  }

  async cut(ms: number, meanwhile?: () => Promise<unknown>): Promise<void> {
    isolate(world, this.victim);
    await world.run(ms);
    await meanwhile?.();
    world.net.healAll();
  }

  /** Waits until every node routes to `count` serving replicas, and expects that none then loses its last one. */
  async expectServed(count: number, forMs: number): Promise<void> {
    const fewest = (): number => Math.min(...world.live.map((node) => this.#routesOf(node)));
    expect(await world.until(() => fewest() >= count, 4_000), "the routes return").toBe(true);
    expect(await world.until(() => fewest() === 0, forMs, 50), "a node has no route").toBe(false);
  }

  async expectOriginals(): Promise<void> {
    await this.expectServed(this.originals.length, 6_000);
    expect(this.containers).toEqual(this.originals);
    expect((await this.view()).replicas.map(({ ready }) => ready)).toEqual(this.originals.map(() => true));
  }

  #routesOf(node: SimulatedNode): number {
    const listed = node.agent?.endpointsDriver.current(web)?.endpoints?.replicas ?? [];
    return listed.filter((one) =>
      world.nodes
        .filter(({ id }) => id === one.node)
        .flatMap(runningOn)
        .some(({ id, labels }) => labels[replicaLabel] === `${one.replica}` && this.#serves(id)),
    ).length;
  }

  #serves(id: string): boolean {
    return world.clock.now() >= (this.servesAt.get(id) ?? Infinity);
  }

  #boot(options: Partial<WorldOptions>): Promise<void> {
    return bootWorld({
      seed: runSeed,
      nodes: 3,
      recoverAfterMs: 5_000,
      ...options,
      programOf: ([program, code = "1"]) =>
        program === "probe" || this.crashes
          ? { ...waitingProgram, endsAfterMs: 1, exitCode: Number(code) }
          : waitingProgram,
      doubles: {
        ...options.doubles,
        runtime: (runtime) => ({
          ...runtime,
          start: (id, ...rest) => {
            this.servesAt.set(id, world.clock.now() + this.startMs);
            return runtime.start(id, ...rest);
          },
          exec: (id, request) =>
            runtime.exec(id, { ...request, args: ["probe", this.#serves(id) ? "0" : "1"] }),
        }),
      },
    });
  }
}

function runningOn({ machine }: SimulatedNode) {
  return machine.all().flatMap(({ spec, status }) => (status.phase === "running" ? spec : []));
}
