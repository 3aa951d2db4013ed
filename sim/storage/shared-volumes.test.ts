import { expect, test } from "bun:test";
import { assert, defined } from "../../src/model/assert.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { isKnown } from "../../src/model/deployment/listed-deployment.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { rounds, seeds } from "../../test/rounds.ts";
import { copiesOfSharedVolumes } from "../checkers/shared-volumes.ts";
import { lanLink, World, type SimulatedNode } from "../world/world.ts";

const mounts = [{ kind: "volume", volume: "data", target: "/data", readOnly: false, shared: true }] as const;

function specOf(name: string, more: Partial<DeploymentSpec> = {}): DeploymentSpec {
  return {
    namespace: "shop",
    name,
    replicas: 1,
    template: singleContainer({ image: "web", mounts }),
    ...more,
  };
}

const job = singleContainer({ image: "job", mounts }, { restart: "never" });
const all = [specOf("web", { replicas: 2 }), specOf("worker"), specOf("migrate", { template: job })];

/**
 * Creates a world in which replicas start slowly, as when images are pulled, so that others are scheduled in
 * the meantime.
 */
function worldOf(seed: number): World {
  const world: World = new World({
    ...{ seed, nodes: 5, link: lanLink, runtimeFailures: 0, log: logDefaults },
    doubles: {
      fabric: (fabric, { life }) => {
        const attach = fabric.attach.bind(fabric);
        fabric.attach = async (spec) => {
          await later(world, world.rng.next() * 400);
          // After a power loss the call never completes.
          return life.isOver ? new Promise(() => undefined) : attach(spec);
        };
        return fabric;
      },
    },
  });
  return world;
}

async function later({ clock }: World, ms: number): Promise<undefined> {
  return new Promise((resolve) => clock.at(clock.now() + ms, () => resolve(undefined)));
}

/** Retries the declaration on one node after another, because any node may lose power. */
async function declare(world: World, spec: DeploymentSpec, from: number): Promise<void> {
  // Stagger the requests, so that earlier promises steer later deployments to other nodes.
  await later(world, world.rng.next() * 200);
  for (let attempt = 0; attempt < 200; attempt++) {
    const { agent } = defined(world.nodes[(from + attempt) % world.nodes.length], "a node");
    const request = { requestId: `${spec.name} ${from}`, createOnly: false };
    const response = agent?.deployments.declare(spec, request).catch(() => undefined);
    if ((await Promise.race([response, later(world, 4_000)]))?.ok === true) return;
    await later(world, 200);
  }
}

function homes(world: World, name: string): readonly SimulatedNode[] {
  const ids = world.running().filter(({ deployment }) => deployment === `shop/${name}`);
  return ids.map(({ node }) => node);
}

function runsTogether(world: World): boolean {
  const nodes = [...homes(world, "web"), ...homes(world, "worker")];
  return nodes.length === 3 && new Set(nodes).size === 1;
}

test("deployments that are created concurrently share one volume on one node within two seconds", async () => {
  for (let seed = 1; seed <= rounds(2, 5); seed++) {
    const world = worldOf(seed);
    try {
      await world.boot();
      void Promise.all(all.map((spec, at) => declare(world, spec, at)));
      assert(await world.until(() => runsTogether(world), 2_000), `seed ${seed}: they run on one machine`);
      expect(await copiesOfSharedVolumes(world.nodes)).toEqual([]);
      expect(world.failures).toEqual([]);
    } finally {
      await world.close();
    }
  }
});

test("all deployments wait for the node that has their volume, and restart together once it is abandoned", async () => {
  const world = worldOf(1);
  const agent = () => defined(world.live[0]?.agent, "an agent").deployments;
  const reasons = async (): Promise<unknown> => {
    const views = await world.settle(agent().list("shop"), 5_000);
    return views
      ?.filter(isKnown)
      .filter(({ spec }) => spec.name !== "migrate")
      .map(({ unplaced }) => unplaced.join());
  };
  try {
    await world.boot();
    void Promise.all(all.map((spec, at) => declare(world, spec, at)));
    assert(await world.until(() => runsTogether(world), 5_000), "they run");
    await world.run(5_000);
    const home = defined(homes(world, "web")[0], "their machine");
    world.powerOff(home);
    await world.run(60_000);
    expect(world.running()).toEqual([]);
    const waits = expect.stringContaining(`for ${home.name}, which has the data`);
    expect(await reasons()).toEqual([waits, waits]);
    const given = agent().forgetData({ namespace: "shop", name: "worker" }, home.name, {
      // The longest request ID that root may send. The IDs derived from it for the other deployments must
      // also fit on the wire.
      requestId: "k".repeat(64),
    });
    expect(await world.settle(given, 10_000)).toMatchObject({ ok: true });
    assert(await world.until(() => runsTogether(world), 10_000), "they run elsewhere");
    expect(await reasons()).toEqual(["", ""]);
    const next = homes(world, "web")[0];
    await world.startAgent(home);
    await world.run(30_000);
    expect(homes(world, "web")[0]).toBe(next);
    expect(runsTogether(world)).toBe(true);
  } finally {
    await world.close();
  }
});

test("a node that was replaced before it created the volume creates no copy when it returns alone", async () => {
  const world = worldOf(1);
  const hasPromised = ({ agent }: SimulatedNode): boolean =>
    (agent?.promiseTableSummary().lines.length ?? 0) > 0;
  const runs = (): boolean => homes(world, "worker").length === 1;
  try {
    await world.boot();
    void declare(world, specOf("worker"), 0);
    assert(await world.until(() => world.nodes.some(hasPromised), 2_000, 1), "a machine is to run it");
    const first = defined(world.nodes.find(hasPromised), "that machine");
    // Wait until the promise is on disk.
    await world.run(20);
    expect(await first.volumes.list()).toEqual([]);
    world.powerOff(first);
    assert(await world.until(runs, 30_000), "it runs elsewhere");
    await world.run(5_000);
    for (const node of world.nodes) if (node.isPowered) world.powerOff(node);
    await world.startAgent(first);
    await world.run(60_000);
    expect(await first.volumes.list()).toEqual([]);
    for (const node of world.nodes) if (!node.isPowered) await world.startAgent(node);
    assert(await world.until(runs, 60_000), "it runs again");
    expect(await copiesOfSharedVolumes(world.nodes)).toEqual([]);
  } finally {
    await world.close();
  }
});

test("node crashes during a volume's creation never leave two copies", async () => {
  for (const seed of seeds(5, 24)) {
    const world = worldOf(seed);
    try {
      await world.boot();
      void Promise.all(all.map((spec, at) => declare(world, spec, at)));
      for (let round = 0; round < 6; round++) {
        await world.run(world.rng.next() * 1000);
        const node = defined(world.nodes[world.rng.int(world.nodes.length)], "a node");
        if (node.agent === undefined) await world.startAgent(node);
        else if (world.rng.next() < 0.3) world.killAgent(node);
        else world.powerOff(node);
        if (world.rng.next() < 0.5) await world.run(world.rng.next() * 15_000);
      }
      for (const node of world.nodes) if (node.agent === undefined) await world.startAgent(node);
      const isComplete = await world.until(() => runsTogether(world), 120_000);
      expect([seed, await copiesOfSharedVolumes(world.nodes)]).toEqual([seed, []]);
      assert(isComplete, `seed ${seed}: they run on one machine`);
      expect(world.failures).toEqual([]);
    } finally {
      await world.close();
    }
  }
});
