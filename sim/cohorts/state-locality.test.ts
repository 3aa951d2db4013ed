/**
 * A deployment's state is stored only on the nodes that are involved in it. Other nodes know at most which
 * nodes to query.
 */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { templateOf } from "../workloads/profile.ts";
import { lanLink, World, type SimulatedNode } from "../world/world.ts";
import { isLong } from "../../test/rounds.ts";

const key = { namespace: "default", name: "web" };

/** Returns the bytes on a node's disk that a deployment could have written. */
function storedBytes({ disk }: SimulatedNode): number {
  let bytes = 0;
  for (const records of disk.records.values())
    for (const value of records.values()) bytes += value.byteLength;
  for (const log of disk.logs.values()) for (const entry of log.values()) bytes += entry.byteLength;
  return bytes;
}

test.if(isLong)(
  "in a fleet of 30, nodes outside a deployment store only its cohort record, however large it is",
  async () => {
    const world = new World({ seed: 20, nodes: 30, link: lanLink, runtimeFailures: 0, log: logDefaults });
    try {
      await world.boot();
      const empty = new Map(world.nodes.map((node) => [node, storedBytes(node)]));
      const agent = defined(world.node(1).agent, "an agent");
      const spec = { ...key, replicas: 4, template: templateOf("web", 0) };
      const declared = await world.settle(
        agent.deployments.declare(spec, { requestId: "r1", createOnly: true }),
        5_000,
      );
      expect(declared?.ok).toBe(true);
      expect(await world.until(() => world.running().length === 4, 10_000)).toBe(true);
      const small = new Map(world.nodes.map((node) => [node, storedBytes(node)]));
      expect((await world.settle(agent.deployments.scale(key, 15, { requestId: "r2" }), 5_000))?.ok).toBe(
        true,
      );
      expect(await world.until(() => world.running().length === 15, 10_000)).toBe(true);

      const isInside = (node: SimulatedNode): boolean =>
        (node.agent?.cohorts().length ?? 0) > 0 || (node.agent?.promiseTableSummary().lines.length ?? 0) > 0;
      const outside = world.nodes.filter((node) => !isInside(node));
      expect(outside.length).toBeGreaterThanOrEqual(30 - 15 - 5);
      for (const node of outside) {
        const bytes = storedBytes(node);
        expect([node.name, bytes - (empty.get(node) ?? 0) < 3_000]).toEqual([node.name, true]);
        expect([node.name, bytes - (small.get(node) ?? 0) < 200]).toEqual([node.name, true]);
        const seen = await world.settle(defined(node.agent, "its agent").deployments.inspect(key), 5_000);
        expect(seen?.ok === true ? seen.value.running : seen).toBe(15);
      }

      // One replica's node dies. The history must show the replacement, and the other nodes must stay
      // uninvolved.
      const holder = defined(
        world.running().find(({ node }) => node.agent?.cohorts().length === 0),
        "a replica's node without a vote",
      );
      world.powerOff(holder.node);
      expect(await world.until(() => world.running().length === 15, 10_000)).toBe(true);
      await world.run(1_000);
      const leader = defined(
        world.live.flatMap((node) => node.agent?.cohorts() ?? []).find(({ isLeader }) => isLeader),
        "a leader",
      );
      const trail = (leader.state?.history ?? []).filter(({ replica }) => replica === holder.replica);
      const reported = trail.map(({ kind }) => kind).filter((kind) => kind !== "starting");
      expect(reported.slice(-4)).toEqual(["broken", "awarded", "promised", "running"]);
      const taker = trail.at(-1)?.node;
      expect(outside.filter((node) => isInside(node) && node.id !== taker).map(({ name }) => name)).toEqual(
        [],
      );
    } finally {
      await world.close();
    }
  },
);
