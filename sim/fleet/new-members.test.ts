/** The first seconds of a node: how long it counts as new, and how long it waits for its cached members. */
import { afterEach, expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { decodeAs } from "../../src/wire/encoding/codec.ts";
import { memberRecordSchema } from "../../src/wire/membership/messages.ts";
import { agent, bootWorld, closeWorld, world } from "../storage/harness.ts";
import type { SimulatedNode } from "../world/world.ts";

afterEach(closeWorld);

/** Returns whether the node is new according to the first node's member cache. */
function isNew({ id }: SimulatedNode): boolean {
  const cached = defined(world.node(1).disk.records.get("members")?.get(id), "a cached member");
  return decodeAs(memberRecordSchema, cached).meta.isNew === true;
}

async function expectToCatchUp(node: SimulatedNode): Promise<void> {
  await world.run(2_000);
  expect(isNew(node)).toBe(true);
  expect(await world.until(() => !isNew(node), 15_000, 200)).toBe(true);
}

test("a node stops being new although a node that joined with it is lost", async () => {
  await bootWorld({ seed: 1, nodes: 3 });
  world.destroy(world.node(3));
  await expectToCatchUp(world.node(2));
});

test("a node stops being new although an older member is down", async () => {
  await bootWorld({ seed: 1, nodes: 3 });
  await expectToCatchUp(world.node(3));
  const added = world.addNode();
  await world.startAgent(added);
  await world.run(1_000);
  world.powerOff(world.node(3));
  await expectToCatchUp(added);
});

test("a cached member that does not return counts as dead exactly at its deadline", async () => {
  const [startAt, waitMs] = [7_000.1, 10_000];
  const deadline = startAt + waitMs;
  // With this start time, the elapsed time at the deadline is rounded down.
  expect(deadline - startAt).toBeLessThan(waitMs);
  await bootWorld({ seed: 1, nodes: 2 });
  for (const node of world.nodes) world.powerOff(node);
  const statuses: unknown[] = [];
  const status = () =>
    agent()
      .fleet.nodes()
      .find(({ name }) => name === "n2")?.status;
  for (const at of [deadline - 0.001, deadline]) world.clock.at(at, () => statuses.push(status()));
  await world.run(startAt - world.clock.now());
  // The start must take no time. Without a pending event, the clock would advance before the agent runs.
  world.clock.at(startAt, () => {});
  world.node(1).syncMs = [0, 0];
  await world.startAgent(world.node(1));
  await world.run(waitMs);
  expect(statuses).toEqual(["suspect", "dead"]);
});
