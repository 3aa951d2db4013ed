/** The watch API with partial views, served by a node that does not know the watched machines. */
import { afterAll, afterEach, beforeAll, expect, mock, spyOn, test } from "bun:test";
import { FleetState } from "../../src/addons/notify/fleet-state.ts";
import { findingsOf } from "../../src/addons/notify/findings.ts";
import { NodeEventTracker } from "../../src/client/streams/node-events.ts";
import { WatchedDeployment } from "../../src/core/watch/watched-deployment.ts";
import { WatchMachine } from "../../src/core/watch/machine.ts";
import { defined } from "../../src/model/assert.ts";
import { WatchClient } from "../checkers/watch.ts";
import type { SimulatedNode } from "../world/world.ts";
import {
  agentOf,
  apply,
  bootFleet,
  closeWorld,
  holdersOf,
  knows,
  leaderOf,
  membersOf,
  settled,
  specOf,
  strangerOf,
  world,
} from "./harness.ts";
import { MemoryTransport } from "../../src/adapters/transports/memory-transport.ts";

beforeAll(() => bootFleet());
afterEach(() => mock.restore());
afterAll(closeWorld);

async function expectSoon(condition: () => boolean, limitMs: number): Promise<void> {
  expect(await world.until(condition, limitMs)).toBe(true);
}

/** Feeds a watch to the code of the notify and nats add-ons. */
async function watchNodes(node: SimulatedNode) {
  const client = new WatchClient(world, { kinds: ["node"] });
  const [state, tracker] = [new FleetState(), new NodeEventTracker()];
  const events: string[] = [];
  client.onLine = (line) => {
    state.apply(line);
    const when = { nowMs: world.clock.now(), isFirst: client.unsure === undefined };
    const news = "node" in line ? tracker.observe(line, when) : [];
    if (!when.isFirst) events.push(...news.map(({ node: id, kind }) => `${id} ${kind}`));
  };
  client.moveTo(node);
  await expectSoon(() => client.unsure !== undefined, 3_000);
  return { client, state, events };
}

test("a far machine's death is a finding, and a change of the view is no event", async () => {
  const [node, far] = [world.node(1), strangerOf(world.node(1))];
  const { client, state, events } = await watchNodes(node);
  expect(state.machines.size).toBe(24);
  agentOf(node).discovery.subscribe("test", [far.id]);
  await expectSoon(() => knows(node, far), 2_000);
  agentOf(node).discovery.subscribe("test", []);
  await expectSoon(() => !knows(node, far), 30_000);
  world.powerOff(far);
  await expectSoon(() => events.length > 0, 15_000);
  expect(events).toEqual([`${far.id} dead`]);
  expect(findingsOf(state, 0, () => 0).get(far.id)?.headline).toBe(`${far.name} died`);
  client.leave();
});

test("above 1,000 machines, the watch has the total and the dead machines", async () => {
  const { discovery } = agentOf(world.node(1));
  const counts = { alive: 4_999, suspect: 0, dead: 1, left: 0 };
  spyOn(discovery, "census").mockReturnValue({ ...discovery.census(), counts });
  const { client, state } = await watchNodes(world.node(1));
  expect(state.fleetSize).toBe(5_000);
  expect([...state.machines.values()].map(({ status }) => status).toSorted()).toEqual(["alive", "dead"]);
  client.leave();
});

test("a stranger follows a namespace through a new deployment, an election and a quorum loss", async () => {
  await apply(world.node(1), specOf("web"));
  await world.run(2_000);
  const leader = leaderOf("web");
  const node = strangerOf(leader);
  const subscribe = spyOn(agentOf(node).discovery, "subscribe");
  const sources = () => [
    ...(subscribe.mock.calls.findLast(([owner]) => owner.startsWith("watch"))?.[1] ?? []),
  ];
  await apply(leader, specOf("db", { namespace: "other" }));
  const client = new WatchClient(world, { kinds: ["deployment"], namespace: "default" }).moveTo(node);
  await expectSoon(() => client.unsure !== undefined, 1_000);
  expect([client.unsure, [...client.states.keys()]]).toEqual([[], ["default/web"]]);

  await world.run(200);
  // A real TCP connection does not notice that its peer has lost power.
  spyOn(MemoryTransport.prototype, "breakDeadStreams").mockReturnValue();
  world.powerOff(leader);
  const shownLeader = () => client.states.get("default/web")?.is.steward ?? leader.id;
  // The stream's idle timeout alone would take longer.
  await expectSoon(() => shownLeader() !== leader.id, 3_500);
  await world.run(2_000);
  expect(sources()).toEqual([leaderOf("web").id]);

  await apply(node, specOf("api"));
  await expectSoon(() => client.states.has("default/api"), 3_000);
  client.leave();
  expect(sources()).toEqual([]);

  const [survivor = node, ...others] = membersOf("web");
  for (const member of others) world.powerOff(member);
  await world.run(4_000);
  const late = new WatchClient(world, { kinds: ["deployment"] }).moveTo(strangerOf(survivor));
  await expectSoon(
    () => late.states.has("default/web") && late.unsure?.includes("default/web") === true,
    4_000,
  );
  late.leave();
});

test("a far holder is dead in the watch as soon as its replica is reported lost", async () => {
  await apply(strangerOf(), specOf("lost", { namespace: "far", replicas: 8 }));
  const leader = leaderOf("lost", "far");
  const holder = defined(
    holdersOf("lost", "far").find((one) => !membersOf("lost", "far").includes(one)),
    "a holder without a vote",
  );
  const node = strangerOf(holder);
  const client = new WatchClient(world, { kinds: ["deployment", "node", "event"], namespace: "far" });
  const state = new FleetState();
  client.onLine = (line) => state.apply(line);
  client.moveTo(node);
  await expectSoon(() => state.deployments.get("far/lost")?.steward === leader.id, 3_000);
  world.powerOff(holder);
  const finding = () => findingsOf(state, world.clock.wallMs(), () => 0).get(holder.id);
  await expectSoon(() => finding()?.hit?.length === 1, 5_000);
  expect(knows(node, holder)).toBe(false);
  await expectSoon(() => finding()?.headline === `${holder.name} died`, 1_000);
  client.leave();
});

test("a watch that spans more than 1,000 leaders' machines ends with an error that names -n", async () => {
  const leaders = Array.from({ length: 1_001 }, (_, at) =>
    Object.defineProperty(new WatchedDeployment(0), "sources", { value: [`${at}`.padStart(32, "0")] }),
  );
  spyOn(WatchMachine.prototype, "deployments").mockReturnValue(leaders);
  const opened = agentOf(strangerOf()).watch.open({ signal: new AbortController().signal });
  const error = await settled(Array.fromAsync(opened.ok ? opened.value : [])).catch((one: unknown) => one);
  expect(error).toMatchObject({ problem: { code: "unsupported", next: expect.stringContaining("-n") } });
});
