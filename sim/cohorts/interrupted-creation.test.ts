/** A partition begins while an exclusive deployment is being created (rule F12 in the page on bootstraps). */
import { afterEach, expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import type { Problem } from "../../src/model/problems/problem.ts";
import { isLong } from "../../test/rounds.ts";
import { agentOf, bootWorld, closeWorld, log, world } from "../storage/harness.ts";
import { templateOf } from "../workloads/profile.ts";
import type { SimulatedNode } from "../world/world.ts";

afterEach(closeWorld);

type Nodes = readonly SimulatedNode[];
const key = { namespace: "default", name: "db" };
const spec = { ...key, replicas: 1, template: templateOf("db", 0), guarantee: "exclusive" } as const;

/** Resolves to the refusal, if any. */
async function create(node: SimulatedNode, requestId: string): Promise<Problem | undefined> {
  const outcome = await agentOf(node).deployments.declare(spec, { requestId, createOnly: true });
  return outcome.ok ? undefined : outcome.error;
}

async function settled(refusal: Promise<Problem | undefined>): Promise<Problem | undefined> {
  const result = refusal.then((problem) => ({ problem }));
  return defined(await world.settle(result, 30_000), "a response").problem;
}

const isVoter = ({ disk }: SimulatedNode): boolean => (disk.records.get("snapshots")?.size ?? 0) > 0;
const hasReservation = ({ disk }: SimulatedNode): boolean =>
  disk.records.get("node")?.has("reservations") === true;
const requestsOfCohorts = (): readonly string[] => [
  ...new Set(
    world.live.flatMap((node) =>
      agentOf(node)
        .cohorts()
        .flatMap(({ state }) => [...(state?.requests.keys() ?? [])].filter((id) => id.endsWith("side"))),
    ),
  ),
];

async function boot(viewSize?: number): Promise<void> {
  await bootWorld({ seed: 1, nodes: 5, viewSize });
  await world.run(13_000);
}

/** Starts a creation on n1, and cuts n1 and another voter off once `isDue` holds and `delayMs` have passed. */
async function interrupt(
  isDue: () => boolean,
  delayMs: number,
  response = create(world.node(1), "small side"),
) {
  const others = world.nodes.slice(1);
  expect(await world.until(() => others.some(isVoter) && isDue(), 2_000, 0.05)).toBe(true);
  await world.run(delayMs);
  const minority = [world.node(1), defined(others.find(isVoter), "another voter")];
  const majority = world.nodes.filter((node) => !minority.includes(node));
  for (const node of minority) for (const other of majority) world.net.cut(node.id, other.id);
  return { response, minority, majority, outsider: defined(majority[0], "a node") };
}

async function reboot(nodes: Nodes): Promise<void> {
  for (const node of nodes) world.powerOff(node);
  for (const node of nodes) await world.startAgent(node);
}

const delays = isLong ? Array.from({ length: 24 }, (_, ms) => ms) : [0, 2, 4, 5, 9];

test.each([
  ...delays.map((ms) => [ms, "full", undefined] as const),
  ...(isLong ? delays : [2]).map((ms) => [ms, "partial", 10] as const),
])(
  "if a partition begins %d ms after a voter has the snapshot, with %s views, only one side creates the deployment",
  async (delayMs, _, viewSize) => {
    await boot(viewSize);
    const { response, outsider } = await interrupt(() => true, delayMs);
    const accepted = (await settled(response)) === undefined ? ["small side"] : [];
    await world.run(20_000);
    if ((await settled(create(outsider, "large side"))) === undefined) accepted.push("large side");
    await world.run(3_000);
    expect(accepted.length).toBeLessThan(2);
    // A leader that the small side elects before it learns of the response waits for the witnesses (F10).
    expect(world.running().length).toBeOneOf(accepted[0] === "small side" ? [0, 1] : [accepted.length]);
    world.net.healAll();
    await world.run(40_000);
    if (accepted.length > 0) expect(requestsOfCohorts()).toEqual(accepted);
    else expect(await settled(create(outsider, "large side"))).toBeUndefined();
    await world.run(12_000);
    expect(world.running()).toHaveLength(1);
    expect(world.nodes.filter(hasReservation)).toEqual([]);
  },
);

const isReserved = (): boolean => world.nodes.every(hasReservation);
/** Time for the witnesses' responses to arrive. The other side then does not have the cohort record yet. */
const responseMs = 0.3;

test("the other side does not deny a store whose first write may have succeeded", async () => {
  await boot();
  const store = { namespace: "default", name: "settings" };
  const value = { key: "a", bytes: new Uint8Array(1), secret: false };
  const written = agentOf(world.node(1))
    .stores.put(store, value, {}, { requestId: "small side" })
    .then((outcome) => (outcome.ok ? undefined : outcome.error));
  const { majority } = await interrupt(isReserved, responseMs, written);
  await settled(written);
  await world.run(20_000);
  for (const node of majority) {
    const { stores } = agentOf(node);
    const refusal = { error: { code: "no-quorum" } };
    expect(await world.settle(stores.get(store, "a", {}), 30_000)).toMatchObject(refusal);
    expect(await world.settle(stores.put(store, value, {}, { requestId: node.name }), 30_000)).toMatchObject(
      refusal,
    );
  }
});

test("a reservation outlasts a reboot and a year, and the refusal names the machines to forget", async () => {
  await boot();
  const { response, minority, majority, outsider } = await interrupt(isReserved, responseMs);
  expect(await settled(response)).toBeUndefined();
  for (const node of minority) world.powerOff(node);
  await world.run(30_000);
  await reboot(majority);
  await world.run(12_000);
  world.skip(365 * 86_400_000);
  await world.run(12_000);
  const names = minority.map(({ name }) => name);
  expect(await settled(create(outsider, "large side"))).toMatchObject({
    code: "no-quorum",
    message: expect.stringContaining(`may already be running on ${names.join(", ")}, which do not respond`),
  });
  for (const name of names) {
    const forgotten = agentOf(outsider).fleet.forget(name, { requestId: `forget ${name}`, force: false });
    expect(await world.settle(forgotten, 30_000)).toMatchObject({ ok: true });
  }
  expect(await settled(create(outsider, "large side"))).toBeUndefined();
  await world.run(30_000);
  for (const node of majority) {
    const scaled = agentOf(node).deployments.scale(key, 1, { requestId: `scale on ${node.name}` });
    expect(await world.settle(scaled, 5_000)).toMatchObject({ ok: true });
  }
  expect(world.running()).toHaveLength(1);
  expect(majority.filter(hasReservation)).toEqual([]);
});

/** Powers off all of four nodes but two voters, during a creation on n1. */
async function loseWitnesses(begin: () => Promise<unknown>) {
  await bootWorld({ seed: 1, nodes: 4 });
  await world.run(13_000);
  void begin().catch(() => undefined);
  expect(await world.until(() => world.nodes.filter(isVoter).length === 3, 2_000, 0.05)).toBe(true);
  const voters = world.nodes.slice(1).filter(isVoter).slice(0, 2);
  const lost = world.nodes.filter((node) => !voters.includes(node));
  for (const node of lost) world.powerOff(node);
  await world.run(20_000);
  const error = {
    code: "no-quorum",
    message: expect.stringContaining(`${lost.map(({ name }) => name).join(", ")}, which do not respond`),
    next: expect.stringContaining("--lost-are-off"),
  };
  return { voters, error, survivor: agentOf(defined(voters[0], "a voter")) };
}

test("a leader that lacks a quorum of witnesses names them, and finishes the creation once they are off", async () => {
  const { voters, error, survivor } = await loseWitnesses(() => create(world.node(1), "lost"));
  for (const node of voters) {
    const { deployments } = agentOf(node);
    const options = (verb: string) => ({ requestId: `${verb} on ${node.name}`, createOnly: false });
    for (const request of [
      () => deployments.declare(spec, options("declare")),
      () => deployments.scale(key, 2, options("scale")),
      () => deployments.delete(key, options("delete")),
    ])
      expect(await world.settle(request(), 30_000)).toMatchObject({ error });
  }
  expect(world.running()).toEqual([]);
  await world.settle(survivor.fleet.confirmOff(), 30_000);
  expect(await world.until(() => world.running().length === 1, 60_000)).toBe(true);
});

test("a new store's leader names its missing witnesses, and accepts writes once they are off", async () => {
  const store = { namespace: "default", name: "settings" };
  const value = { key: "a", bytes: new Uint8Array(1), secret: false };
  const { error, survivor } = await loseWitnesses(() =>
    agentOf(world.node(1)).stores.put(store, value, {}, { requestId: "lost" }),
  );
  const put = (requestId: string) =>
    world.settle(survivor.stores.put(store, value, {}, { requestId }), 30_000);
  expect(await put("before")).toMatchObject({ error });
  await world.settle(survivor.fleet.confirmOff(), 30_000);
  await world.run(5_000);
  expect(await put("after")).toMatchObject({ ok: true });
});

test("the reservation of a deleted deployment does not delay the next one of that name", async () => {
  await bootWorld({ seed: 1, nodes: 8 });
  await world.run(13_000);
  for (const round of [1, 2, 3]) {
    expect(await settled(create(world.node(round), `create ${round}`))).toBeUndefined();
    const { deployments } = agentOf(world.node(round));
    expect(
      await world.settle(deployments.delete(key, { requestId: `delete ${round}` }), 5_000),
    ).toMatchObject({
      ok: true,
    });
    expect(await world.until(() => world.running().length === 0, 5_000)).toBe(true);
    await world.run(500);
  }
});

test("a voter that misses a creation catches up without a warning about its disk", async () => {
  await bootWorld({ seed: 1, nodes: 3 });
  await world.run(13_000);
  const response = create(world.node(1), "create");
  expect(await world.until(() => world.nodes.some(isVoter), 2_000, 0.05)).toBe(true);
  const late = defined(
    world.nodes.findLast((node) => !isVoter(node)),
    "a voter without the cohort",
  );
  world.killAgent(late);
  expect(await settled(response)).toBeUndefined();
  await world.startAgent(late);
  await world.run(15_000);
  expect(isVoter(late)).toBe(true);
  expect(log.filter((line) => line.includes("Raft voter")).map((line) => line.split(" ")[2])).toEqual([
    "info",
  ]);
});
