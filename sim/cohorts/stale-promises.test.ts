/** Promises on a node that hears from an outdated leader, or whose cohort has ended. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { methods } from "../../src/wire/rpc/methods.ts";
import { deploy, keyOf, resultOf } from "../scheduling/harness.ts";
import { agentOf, bootWorld, closeWorld, world } from "../storage/harness.ts";
import type { SimulatedNode } from "../world/world.ts";

let leader: SimulatedNode;
/** Runs one replica. */
let holder: SimulatedNode;
/** A follower, which sends the messages of a deposed leader. */
let deposed: SimulatedNode;

const memberOn = (node: SimulatedNode) => defined(agentOf(node).cohorts()[0], "a cohort member");
const phases = (): readonly string[] =>
  agentOf(holder)
    .reports()
    .map(({ phase }) => phase);

beforeEach(async () => {
  await bootWorld({ seed: 1, nodes: 3 });
  await deploy("web", 3);
  await world.run(1_000);
  [leader, holder, deposed] = [world.node(1), world.node(2), world.node(3)];
  expect(memberOn(leader).isLeader).toBe(true);
  expect(phases()).toEqual(["running"]);
});
afterEach(closeWorld);

/** Acknowledges the holder's latest report, or tells the holder that its promise is unknown. */
async function respond(
  from: SimulatedNode,
  term: "current" | "earlier",
  verdict: "acked" | "unknown",
): Promise<void> {
  const member = memberOn(leader);
  const { group, deployment, epoch, voters } = member.record;
  const { promise, seq } = defined(agentOf(holder).reports()[0], "a report");
  const request = {
    cohort: { group, deployment, epoch, voters, term: member.status().term - Number(term === "earlier") },
    acked: verdict === "acked" ? [{ promise, seq }] : [],
    unknown: verdict === "unknown" ? [promise] : [],
  };
  expect(
    await world.settle(agentOf(from).peers.call(holder.id, methods.acknowledge, request, 1_000), 1_000),
  ).toEqual({});
  await world.run(300);
}

test("a leader of an earlier term cannot release a promise", async () => {
  const before = world.running().map(({ promise }) => promise);
  await respond(deposed, "earlier", "unknown");
  expect(world.running().map(({ promise }) => promise)).toEqual(before);
});

test("a leader of an earlier term cannot acknowledge a promise's final report", async () => {
  world.net.cut(holder.id, leader.id);
  await respond(deposed, "current", "unknown");
  await respond(deposed, "earlier", "acked");
  expect(phases()).toEqual(["stopped"]);
  await respond(deposed, "current", "acked");
  expect(phases()).toEqual([]);
});

test("a leader starts a new epoch if a node has a promise from a later term, as after a disk rollback", async () => {
  await respond(leader, "earlier", "unknown");
  expect(memberOn(leader).state?.epoch).toBe(2);
});

test("a node that missed a deletion stops its replica and removes the promise", async () => {
  world.killAgent(holder);
  await resultOf(agentOf(leader).deployments.delete(keyOf("web"), { requestId: "delete" }));
  const hasEnded = (): boolean => world.live.every((node) => agentOf(node).cohorts().length === 0);
  expect(await world.until(hasEnded, 120_000, 500)).toBe(true);
  expect(world.running()).toHaveLength(1);
  await world.startAgent(holder);
  await world.until(() => phases().length === 0, 60_000, 500);
  expect(phases()).toEqual([]);
  expect(world.running()).toHaveLength(0);
});
