/**
 * Preemption. When capacity is short, higher-priority replicas displace as few lower-priority ones as
 * necessary, without flapping.
 */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { seeds } from "../../test/rounds.ts";
import { SafetyChecker } from "../checkers/safety.ts";
import { templateOf } from "../workloads/profile.ts";
import { storm } from "../workloads/storm.ts";
import { lanLink, World } from "../world/world.ts";
import type { Priority } from "../../src/model/scheduling/place.ts";

const namespace = "default";

/** Each replica requests 1,500 of a node's 4,000 millicores, so two fit on a node. */
function bigOf(name: string, replicas: number, priority?: Priority): DeploymentSpec {
  return {
    ...{ namespace, name, replicas, template: templateOf("big", 0) },
    ...(priority === undefined ? {} : { place: { priority } }),
  };
}

class Fleet {
  readonly world: World;
  readonly checker: SafetyChecker;
  #requests = 0;

  constructor(seed: number, nodes: number) {
    this.world = new World({
      seed,
      nodes,
      link: lanLink,
      runtimeFailures: 0,
      log: logDefaults,
    });
    this.checker = new SafetyChecker(this.world);
  }

  get #agent() {
    return defined(this.world.node(1).agent, "an agent");
  }

  async declare(spec: DeploymentSpec): Promise<void> {
    const requestId = `r${++this.#requests}`;
    await this.world.settle(this.#agent.deployments.declare(spec, { requestId, createOnly: false }), 5_000);
  }

  async inspect(name: string) {
    const view = await this.world.settle(this.#agent.deployments.inspect({ namespace, name }), 5_000);
    if (view?.ok !== true) throw new Error(`${name} is not known`);
    return view.value;
  }

  counts(): Readonly<Record<string, number>> {
    const names = this.world.running().map(({ deployment }) => deployment.replace(`${namespace}/`, ""));
    return Object.fromEntries(
      [...Map.groupBy(names, (name) => name)].map(([name, all]) => [name, all.length]),
    );
  }

  async expectRunning(counts: Readonly<Record<string, number>>, limitMs = 60_000): Promise<void> {
    const isSo = (): boolean => {
      this.checker.check();
      return Bun.deepEquals(this.counts(), counts);
    };
    if (!(await this.world.until(isSo, limitMs))) expect(this.counts()).toEqual(counts);
  }

  /** Checks that the same promises keep running for `forMs`, and that no node was ever overcommitted. */
  async expectStable(forMs: number): Promise<void> {
    const promises = (): readonly string[] =>
      this.world
        .running()
        .map(({ promise }) => promise)
        .toSorted();
    const before = promises();
    for (let at = 0; at < forMs; at += 250) {
      await this.world.run(250);
      this.checker.check();
      expect(promises()).toEqual(before);
    }
    expect(this.checker.violations).toEqual([]);
  }
}

async function inFleet(seed: number, nodes: number, act: (fleet: Fleet) => Promise<void>): Promise<void> {
  const fleet = new Fleet(seed, nodes);
  try {
    await fleet.world.boot();
    await act(fleet);
  } finally {
    await fleet.world.close();
  }
}

test.each(seeds(2, 6))(
  "seed %d: a full fleet preempts as few of the lowest-priority replicas as needed, and reports for which deployment",
  async (seed) =>
    inFleet(seed, 3, async (fleet) => {
      await fleet.declare(bigOf("batch", 2, "low"));
      await fleet.declare(bigOf("web", 4));
      await fleet.expectRunning({ batch: 2, web: 4 });
      await fleet.declare(bigOf("shop", 1, "high"));
      await fleet.expectRunning({ batch: 1, web: 4, shop: 1 });
      await fleet.expectStable(40_000);
      const { unplaced } = await fleet.inspect("batch");
      expect(unplaced.join()).toContain("made room for default/shop");
      await fleet.declare(bigOf("bank", 3, "critical"));
      await fleet.expectRunning({ web: 2, shop: 1, bank: 3 });
      await fleet.expectStable(40_000);
      // Preempted replicas return when capacity is free again.
      await fleet.declare(bigOf("bank", 0, "critical"));
      await fleet.expectRunning({ batch: 1, web: 4, shop: 1 });
      await fleet.expectStable(40_000);
    }),
);

test.each(seeds(1, 3))("seed %d: a preempted replica moves to a node with free capacity", async (seed) =>
  inFleet(seed, 2, async (fleet) => {
    await fleet.declare(bigOf("batch", 4, "low"));
    await fleet.expectRunning({ batch: 4 });
    await fleet.world.startAgent(fleet.world.addNode());
    await fleet.world.run(1_000);
    const tied = { ...bigOf("shop", 1), place: { on: ["node=n2"] } } as const;
    await fleet.declare(tied);
    await fleet.expectRunning({ batch: 4, shop: 1 });
    await fleet.expectStable(10_000);
  }),
);

test.each(seeds(1, 3))(
  "seed %d: neither an equal priority nor a rolling update causes preemption",
  async (seed) =>
    inFleet(seed, 3, async (fleet) => {
      await fleet.declare(bigOf("web", 4, "high"));
      await fleet.declare(bigOf("batch", 2, "low"));
      await fleet.expectRunning({ web: 4, batch: 2 });
      const batch = (): readonly string[] =>
        fleet.world
          .running()
          .flatMap(({ deployment, promise }) => (deployment.endsWith("batch") ? [promise] : []))
          .toSorted();
      const before = batch();
      const next = { ...templateOf("big", 1) };
      await fleet.declare({ ...bigOf("web", 4, "high"), template: next });
      const isNew = (): boolean => {
        fleet.checker.check();
        const running = fleet.world.nodes.flatMap(({ machine }) => machine.all());
        const news = running.filter(
          ({ spec, status }) => status.phase === "running" && spec.env.some((one) => one === "VERSION=1"),
        );
        return news.length === 4;
      };
      expect(await fleet.world.until(isNew, 200_000)).toBe(true);
      expect(batch()).toEqual(before);
      await fleet.declare(bigOf("shop", 1, "low"));
      await fleet.expectStable(20_000);
    }),
);

test.each(seeds(2, 8))(
  "seed %d: after a storm, no replica waits for capacity that a lower priority holds, and the fleet settles",
  async (seed) => {
    const place = { bank: { priority: "high" }, shop: { priority: "low" } } as const;
    const profile = { nodes: 3, nodesMax: 3, deployments: ["bank", "big", "shop"], place, replicasMax: 6 };
    expect((await storm({ seed, profile })).problems).toEqual([]);
  },
);
