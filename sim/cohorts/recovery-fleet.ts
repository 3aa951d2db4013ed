/** A simulated fleet with one deployment, for the tests of recovery after quorum loss. */
import { expect } from "bun:test";
import { assert, defined } from "../../src/model/assert.ts";
import type { HistoryEvent } from "../../src/model/cohort/event.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import type { DeploymentView } from "../../src/model/views.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { lanLink, World, type SimulatedNode } from "../world/world.ts";

export const recoverAfterMs = 3_000;
export const key = { namespace: "default", name: "web" };
export const spec = { ...key, replicas: 3, template: singleContainer({ image: "web" }) };

export class Fleet {
  readonly world: World;
  readonly warnings: string[] = [];
  #requests = 0;

  constructor(nodes: number, seed = 5) {
    const trace = (line: string): void => {
      if (process.env["TRACE"] !== undefined) console.log(line);
      if (line.includes(" warn ")) this.warnings.push(line);
    };
    const options = { runtimeFailures: 0, log: logDefaults, recoverAfterMs, trace };
    this.world = new World({ seed, nodes, link: lanLink, ...options });
  }

  /** Sends a write through the node `by`, by default the first live node. */
  async write(what: "declare" | "delete" | number, by = this.world.live[0], declared = spec): Promise<void> {
    const { deployments } = defined(by?.agent, "an agent");
    const requestId = `r${++this.#requests}`;
    const asked =
      what === "declare"
        ? deployments.declare(declared, { requestId, createOnly: false })
        : what === "delete"
          ? deployments.delete(key, { requestId })
          : deployments.scale(key, what, { requestId });
    const response = await this.world.settle(asked, 20_000);
    assert(response?.ok === true, `refused: ${JSON.stringify(response)}`);
  }

  async view(by = this.world.live[0]): Promise<DeploymentView | undefined> {
    const response = await this.world.settle(defined(by?.agent, "an agent").deployments.inspect(key), 10_000);
    return response?.ok === true ? response.value : undefined;
  }

  async history(): Promise<readonly HistoryEvent[]> {
    const { deployments } = defined(this.world.live[0]?.agent, "an agent");
    const read = async (): Promise<readonly HistoryEvent[]> => {
      const response = await deployments.events(key, {
        follow: false,
        sinceIndex: 0,
        signal: new AbortController().signal,
      });
      return response.ok ? Array.fromAsync(response.value) : [];
    };
    return defined(await this.world.settle(read(), 10_000), "a history");
  }

  /** Waits until exactly `replicas` replicas run, one per slot. */
  async whole(replicas: number, limitMs: number): Promise<number> {
    const from = this.world.clock.now();
    const isComplete = (): boolean => {
      const slots = this.world.running().map(({ replica }) => replica);
      return slots.length === replicas && new Set(slots).size === replicas;
    };
    const slots = (): string =>
      this.world
        .running()
        .map((one) => `${one.replica}@${one.node.name}`)
        .join();
    assert(await this.world.until(isComplete, limitMs), `${replicas} replicas, and there are ${slots()}`);
    return this.world.clock.now() - from;
  }

  /** Returns the nodes, voters first. */
  async votersFirst(): Promise<readonly SimulatedNode[]> {
    const { deployments } = defined(this.world.live[0]?.agent, "an agent");
    const cohort = await this.world.settle(deployments.cohort(key), 10_000);
    assert(cohort?.ok === true, "a cohort");
    const voters = cohort.value.members
      .filter(({ roles }) => roles.includes("voter"))
      .map(({ node }) => node);
    return this.world.nodes.toSorted((a, b) => Number(voters.includes(b.id)) - Number(voters.includes(a.id)));
  }

  /** Checks that one cohort remains and that all nodes report the same state. */
  async settled(): Promise<DeploymentView> {
    await this.world.run(30_000);
    const views = [];
    for (const node of this.world.live) views.push(defined(await this.view(node), `${node.name}'s view`));
    const [first] = views;
    for (const { epoch, spec: declared } of views)
      expect({ epoch, declared }).toEqual({ epoch: first?.epoch ?? 0, declared: first?.spec ?? spec });
    const groups = this.world.live.flatMap(({ agent }) => agent?.cohorts().map(({ id }) => id) ?? []);
    expect(new Set(groups).size).toBe(1);
    expect(this.world.failures).toEqual([]);
    return defined(first, "a view");
  }
}

export async function inFleet(nodes: number, play: (fleet: Fleet) => Promise<void>): Promise<void> {
  const fleet = new Fleet(nodes);
  try {
    await fleet.world.boot();
    await fleet.world.run(2_000);
    await play(fleet);
  } finally {
    await fleet.world.close();
  }
}

export function cut(world: World, side: readonly SimulatedNode[]): void {
  for (const a of side) for (const b of world.nodes) if (!side.includes(b)) world.net.cut(a.id, b.id);
}
