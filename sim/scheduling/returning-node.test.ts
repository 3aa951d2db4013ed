/** A replica that can run only on its node keeps running when that node returns from a partition. */
import { afterEach, expect, test } from "bun:test";
import { pause } from "../../src/ports/clock.ts";
import type { Transport } from "../../src/ports/transport.ts";
import { methods } from "../../src/wire/rpc/methods.ts";
import { InPlaceChecker } from "../checkers/in-place.ts";
import { agentOf, bootWorld, closeWorld, world } from "../storage/harness.ts";
import { isolate } from "../workloads/exclusive.ts";
import { nodesOf } from "./harness.ts";

afterEach(closeWorld);

/** Isolates the first node, runs `meanwhile`, and returns the replicas that stop after the node's return. */
async function stoppedByReturn(meanwhile: () => Promise<void>): Promise<readonly string[]> {
  const checker = new InPlaceChecker(world, new Set());
  await checker.declare();
  isolate(world, world.node(1));
  await world.run(10_000);
  await meanwhile();
  world.net.healAll();
  await world.run(15_000);
  checker.check();
  return checker.violations;
}

test("a node that joins does not take the slot of an isolated node's everywhere replica", async () => {
  await bootWorld({ seed: 1, nodes: 3 });
  const stopped = await stoppedByReturn(async () => {
    const node = world.addNode();
    isolate(world, world.node(1));
    await world.startAgent(node);
    await world.run(5_000);
  });
  expect(stopped).toEqual([]);
  expect(nodesOf("each")).toEqual(["n1", "n2", "n3", "n4"]);
});

test("a node that joins does not take the slot of a returning node whose report is late", async () => {
  const transport = (inner: Transport): Transport => ({
    ...inner,
    call: async (to, method, ...rest) => {
      if (method === methods.inquire.name) await pause(world.clock, 2_000);
      return inner.call(to, method, ...rest);
    },
  });
  await bootWorld({ seed: 1, nodes: 3, doubles: { transport } });
  const stopped = await stoppedByReturn(async () => {
    world.net.healAll();
    await world.until(() => agentOf(world.node(2)).fleet.status().members.alive === 3, 10_000);
    await world.startAgent(world.addNode());
  });
  expect(stopped).toEqual([]);
});
