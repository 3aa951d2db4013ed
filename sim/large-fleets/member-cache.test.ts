/** The members that a restarted agent with a partial view knows only from its disk. */
import { afterAll, expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { byId } from "../../src/model/fleet/ring.ts";
import { agentOf, bootFleet, closeWorld, knows, world } from "./harness.ts";

afterAll(closeWorld);

test("a restarted node drops a silent cached member that is neither a neighbour nor subscribed", async () => {
  await bootFleet();
  const node = world.node(1);
  const ring = world.nodes.toSorted(byId);
  const stranger = defined(ring.at(ring.indexOf(node) - ring.length / 2), "the opposite node");
  agentOf(node).discovery.subscribe("test", [stranger.id]);
  await world.run(2_000);
  world.killAgent(node);
  world.powerOff(stranger);
  await world.startAgent(node);
  await world.run(100);
  expect(knows(node, stranger)).toBe(true);
  expect(await world.until(() => !knows(node, stranger), 12_000)).toBe(true);
});
