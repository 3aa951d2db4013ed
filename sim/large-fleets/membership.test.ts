/** Leaf sets and subscriptions under whole agents. The tests share one fleet, and run in order. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { runSeed } from "../../test/rounds.ts";
import type { SimulatedNode } from "../world/world.ts";
import { agentOf, bootFleet, closeWorld, knows, log, strangerOf, world } from "./harness.ts";

let subscriber: SimulatedNode;
let member: SimulatedNode;

const seen = (by = subscriber, of = member) => by.agent?.discovery.known(of.id);
const cachedBy = (node: SimulatedNode) => [...(node.disk.records.get("members")?.keys() ?? [])].toSorted();
const subscribe = (): void => agentOf(subscriber).discovery.subscribe("test", [member.id]);
const isMutual = (): boolean => seen()?.status === "alive" && seen(member, subscriber)?.status === "alive";
const hasCurrentRecord = (): boolean => seen()?.incarnation === seen(member, member)?.incarnation;

async function expectWithin(ms: number, condition: () => boolean): Promise<void> {
  expect(await world.until(condition, ms)).toBe(true);
}

beforeAll(async () => {
  await bootFleet({ seed: runSeed, nodes: 18 });
  await world.run(14_000);
  subscriber = world.node(2);
  member = strangerOf(subscriber);
});
afterAll(closeWorld);

test("each node has exactly its ten neighbours in its view and on disk", () => {
  const ring = world.nodes.map(({ id }) => id).toSorted();
  for (const node of world.nodes) {
    const at = (step: number): string => ring.at((ring.indexOf(node.id) + step) % ring.length) ?? "";
    const neighbours = [1, 2, 3, 4, 5].flatMap((step) => [at(step), at(-step)]).toSorted();
    expect(
      agentOf(node)
        .discovery.sample()
        .map(({ id }) => id),
    ).toEqual([...neighbours, node.id].toSorted());
    expect(cachedBy(node)).toEqual(neighbours);
  }
});

test("a subscription over a broken link reaches both views and the cache, and logs no join", async () => {
  log.length = 0;
  world.net.cut(subscriber.id, member.id);
  subscribe();
  await expectWithin(4_000, () => isMutual() && cachedBy(subscriber).includes(member.id));
  await world.run(2_000);
  expect(log.filter((line) => /member (joined|is dead)/.test(line))).toEqual([]);
  world.net.healAll();
});

test("a restarted agent is never dead for its subscriber, which registers again", async () => {
  const before = seen()?.meta.life;
  world.killAgent(member);
  await world.run(5_000);
  expect(seen()?.status).toBe("suspect");
  await world.startAgent(member);
  await expectWithin(1_500, () => isMutual() && seen()?.meta.life !== before && hasCurrentRecord());
  expect(log.filter((line) => line.includes("member is dead"))).toEqual([]);
});

test("a subscriber learns of a power loss, and of a return at another address", async () => {
  world.destroy(member);
  await expectWithin(3_000, () => seen()?.status === "dead");
  member = world.addCloneOf(member);
  await world.startAgent(member);
  await expectWithin(1_500, () => isMutual() && seen()?.addresses[0] === member.address);
});

test("a clone stops, and the subscriber keeps the original's address", async () => {
  await world.run(3_000);
  const clone = world.addCloneOf(member);
  await world.startAgent(clone);
  await expectWithin(3_000, () => clone.originalAt === member.address);
  world.destroy(clone);
  await expectWithin(5_000, () => isMutual() && seen()?.addresses[0] === member.address);
});

test("a restarted subscriber that no longer wants a member drops it without declaring it dead", async () => {
  world.killAgent(subscriber);
  await world.startAgent(subscriber);
  // The network keeps the peers of the previous run for a while.
  await expectWithin(20_000, () => !knows(subscriber, member) && !knows(member, subscriber));
});

test("after all machines lose power, a lone node keeps its cached members as dead", async () => {
  subscribe();
  await world.run(1_000);
  for (const node of world.live) world.powerOff(node);
  await world.startAgent(subscriber);
  subscribe();
  await world.run(9_000);
  expect(seen()?.status).toBe("suspect");
  await world.run(10_000);
  expect(seen()?.status).toBe("dead");
  for (const node of world.nodes) if (node !== subscriber && !node.isGone) await world.startAgent(node);
  await expectWithin(3_000, isMutual);
  await expectWithin(3_000, () => agentOf(subscriber).discovery.sample().length === 12);
});
