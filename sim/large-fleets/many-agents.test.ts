/**
 * A large fleet of whole agents with the recommended view size, and three deployments for each ten agents.
 * The tests share the fleet and print their figures. `AGENTS=1000` sets the number of agents.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { isLong } from "../../test/rounds.ts";
import type { SimulatedNode } from "../world/world.ts";
import {
  agentOf,
  bootFleet,
  closeWorld,
  memberOn,
  holdersOf,
  keyOf,
  membersOf,
  nextRequest,
  settled,
  specOf,
  strangerOf,
  world,
} from "./harness.ts";

const nodes = Number(process.env["AGENTS"] ?? 150);
const names = Array.from({ length: Math.round(0.3 * nodes) }, (_, index) => `app-${index}`);
const cutNodes = 20;

/** Runs one phase, prints its cost, and returns its virtual duration. */
async function phase(name: string, run: () => Promise<unknown>, from = world.clock.now()): Promise<number> {
  const cpuBefore = process.cpuUsage();
  await run();
  const { user, system } = process.cpuUsage(cpuBefore);
  const virtualMs = world.clock.now() - from;
  const cost = `${((user + system) / 1e6).toFixed(0)} CPU s, ${(process.memoryUsage.rss() / 1e9).toFixed(2)} GB`;
  console.log(`${nodes} agents, ${name}: ${(virtualMs / 1_000).toFixed(2)} virtual s, ${cost}`);
  return virtualMs;
}

const majorityNode = (): SimulatedNode => world.node(1 + world.rng.int(nodes - cutNodes));

describe.skipIf(!isLong)(`${nodes} agents`, () => {
  const boot = () => bootFleet({ nodes, viewSize: 48, recoverAfterMs: 5_000, trace: () => {} });
  beforeAll(() => phase("booting", boot, 0));
  afterAll(closeWorld);

  test("all deployments start, and views stay small", async () => {
    await phase("deploying", async () => {
      for (const name of names) {
        const { deployments } = agentOf(majorityNode());
        expect(
          await settled(deployments.declare(specOf(name, { replicas: 3 }), nextRequest())),
        ).toMatchObject({ ok: true });
      }
      await world.until(() => world.running().length === 3 * names.length, 10_000, 250);
    });
    expect(world.running().length).toBe(3 * names.length);
    const sizes = world.live.map((node) => agentOf(node).discovery.sample().length).toSorted((a, b) => a - b);
    console.log(`members in a view: ${sizes[nodes >> 1]} (median), ${sizes.at(-1)} (most)`);
    expect(sizes.at(-1)).toBeLessThan(120);
  });

  test("the only node with a label gets its replica within 5 s", async () => {
    const labelled = majorityNode();
    const { fleet, deployments } = agentOf(strangerOf(labelled));
    await settled(fleet.labelsAndTaints.change(labelled.name, { labels: { gpu: "yes" }, taints: {} }));
    const tookMs = await phase("placing by a rare label", async () => {
      await settled(deployments.declare(specOf("rare", { place: { on: ["gpu=yes"] } }), nextRequest()));
      await world.until(() => holdersOf("rare").length > 0, 6_000);
    });
    expect(holdersOf("rare").map(({ name }) => name)).toEqual([labelled.name]);
    expect(tookMs).toBeLessThan(5_000);
  });

  test("a revoked grant is gone from all nodes within 5 s", async () => {
    const granting = () => world.live.filter((node) => agentOf(node).access.current().length > 0).length;
    const grant = { name: "editor", role: "editor", namespaces: ["default"] } as const;
    await settled(agentOf(majorityNode()).access.add(grant, { by: "root" }));
    expect(await world.until(() => granting() === nodes, 5_000)).toBe(true);
    const tookMs = await phase("revoking a grant", async () => {
      await settled(agentOf(majorityNode()).access.remove("editor"));
      await world.until(() => granting() === 0, 6_000);
    });
    expect(tookMs).toBeLessThan(5_000);
  });

  test("a cut of 20 nodes for 60 s loses no write that the majority acknowledged", async () => {
    const rack = world.nodes.slice(-cutNodes);
    // Write to the deployments that have a member in the rack first, because their writes are at risk.
    const isAtRisk = (name: string): number => Number(rack.some((node) => memberOn(node, name)));
    const written = names.toSorted((a, b) => isAtRisk(b) - isAtRisk(a)).slice(0, 50);
    for (const inside of rack)
      for (const { id } of world.nodes.slice(0, -cutNodes)) world.net.cut(inside.id, id);
    const acknowledged: string[] = [];
    await phase("the cut", async () => {
      for (let second = 0; second < 60; second++) {
        const name = written[second];
        if (name !== undefined)
          void agentOf(majorityNode())
            .deployments.scale(keyOf(name), 4, nextRequest())
            .then(({ ok }) => ok && acknowledged.push(name));
        await world.run(1_000);
      }
    });
    world.net.healAll();
    await phase("healing", () => world.run(15_000));
    const isLost = (name: string): boolean =>
      holdersOf(name).length !== 4 ||
      membersOf(name).some(
        (node) => memberOn(node, name)?.isLeader === true && memberOn(node, name)?.state?.spec.replicas !== 4,
      );
    await phase("converging", () => world.until(() => !acknowledged.some(isLost), 60_000, 1_000));
    console.log(`${acknowledged.length} of ${written.length} writes were acknowledged during the cut`);
    expect(acknowledged.length).toBeGreaterThan(0.8 * written.length);
    expect(acknowledged.filter(isLost)).toEqual([]);
  });
});
