/** The side of a partition that kept its quorum wins, whatever happens to its voters as the partition heals. */
import { afterEach, expect, test } from "bun:test";
import { quorumMemoryMs } from "../../src/core/bootstrap/recovery/kept-quorum.ts";
import { defined } from "../../src/model/assert.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { isLong } from "../../test/rounds.ts";
import type { SimulatedNode, World } from "../world/world.ts";
import { cut, Fleet, key, spec } from "./recovery-fleet.ts";

interface Sides {
  readonly leader: SimulatedNode;
  /** A voter on the leader's side, or the leader if it is the only voter. */
  readonly follower: SimulatedNode;
  readonly minority: readonly SimulatedNode[];
  readonly isolated: SimulatedNode;
}

let fleet: Fleet;
let world: World;
let requests = 0;
afterEach(() => world.close());

const agentOf = (node: SimulatedNode) => defined(node.agent, "an agent");
const options = () => ({ requestId: `h${++requests}` });
const settled = async <T>(request: Promise<T>): Promise<T> =>
  defined(await world.settle(request, 30_000), "a response");
const withImage = (image: string) => ({ ...spec, template: singleContainer({ image }) });

async function boot(nodes: number): Promise<void> {
  fleet = new Fleet(nodes, Number(process.env["SEED"] ?? 5));
  ({ world } = fleet);
  for (const name of ["minority", "majority"])
    world.registry.publish(name, {
      entrypoint: ["/web"],
      command: [],
      env: [],
      workingDirectory: "/",
      user: "",
    });
  await world.boot();
  await world.run(2_000);
}

function leaderAmong(nodes: readonly SimulatedNode[]): SimulatedNode | undefined {
  return nodes.find(({ agent }) => agent?.cohorts().some(({ isCurrentLeader }) => isCurrentLeader));
}

/** Cuts off less than half of the nodes, with a member of the only cohort, and waits until they have recovered it. */
async function partition(): Promise<Sides> {
  await world.run(5_000);
  const leader = defined(leaderAmong(world.nodes), "a leader");
  const { voters } = defined(leader.agent?.cohorts()[0]?.state, "the cohort's state");
  const [follower = leader, voter] = world.nodes.filter(
    (node) => node !== leader && voters.includes(node.id),
  );
  const others = world.nodes.filter(({ id }) => !voters.includes(id));
  const minority = [voter ?? [], others].flat().slice(0, Math.max(1, Math.ceil(world.nodes.length / 2) - 1));
  cut(world, minority);
  expect(await world.until(() => leaderAmong(minority) !== undefined, 30_000)).toBe(true);
  await world.run(2_000);
  return { leader, follower, minority, isolated: defined(minority[0], "a node") };
}

async function restart(
  nodes: readonly SimulatedNode[],
  how: "killAgent" | "powerOff",
  offMs: number,
): Promise<void> {
  for (const node of nodes) world[how](node);
  world.net.healAll();
  await world.run(offMs);
  for (const node of nodes) await world.startAgent(node);
}

async function stall(node: SimulatedNode, forMs: number): Promise<void> {
  world.stopAgent(node, forMs);
  world.net.healAll();
  await world.run(forMs);
}

const heals = {
  "the leader stalls for 1 s": ({ leader }) => stall(leader, 1_000),
  "the leader stalls for 3 s": ({ leader }) => stall(leader, 3_000),
  "the leader stalls for 45 s": ({ leader }) => stall(leader, 45_000),
  "a follower stalls": ({ follower }) => stall(follower, 8_000),
  "the leader's agent restarts": ({ leader }) => restart([leader], "killAgent", 200),
  "the leader loses power": ({ leader }) => restart([leader], "powerOff", 10_000),
  "the whole quorum loses power": ({ leader, follower }) =>
    restart([...new Set([leader, follower])], "powerOff", 10_000),
  "the leader is destroyed": async ({ leader }) => {
    world.destroy(leader);
    world.net.healAll();
  },
  "the leader stays cut off": async ({ leader }) => {
    world.net.healAll();
    cut(world, [leader]);
    await world.run(15_000);
    world.net.healAll();
  },
  "one direction heals first, and the leader stalls": async ({ leader, minority }) => {
    world.net.healAll();
    for (const from of world.nodes)
      for (const to of minority) if (!minority.includes(from)) world.net.cutOneWay(from.id, to.id);
    await world.run(5_000);
    await stall(leader, 3_000);
  },
} satisfies Record<string, (sides: Sides) => Promise<void>>;
type Heal = keyof typeof heals;
const allHeals = Object.keys(heals) as readonly Heal[];

/** The long run tries every fault on each fleet. */
function rows(usual: readonly (readonly [nodes: number, Heal])[]): (readonly [number, Heal])[] {
  return isLong ? [3, 5, 7].flatMap((nodes) => allHeals.map((heal) => [nodes, heal] as const)) : [...usual];
}

async function conflicts(): Promise<readonly string[]> {
  return (await fleet.history()).flatMap(({ kind, cause = "" }) => (kind === "conflict" ? cause : []));
}

test.each([
  ...rows([
    [3, "the leader stalls for 3 s"],
    [3, "a follower stalls"],
    [3, "the leader's agent restarts"],
    [3, "the whole quorum loses power"],
    [5, "the leader loses power"],
  ]),
  [2, "the leader's agent restarts"] as const,
])("the quorum's spec wins on %d nodes if %s", async (nodes, heal) => {
  await boot(nodes);
  await fleet.write("declare");
  const sides = await partition();
  await fleet.write("declare", sides.isolated, withImage("minority"));
  await fleet.write("declare", sides.leader, withImage("majority"));
  await world.run(3_000);
  await heals[heal](sides);
  expect((await fleet.settled()).spec.template.containers[0]?.image).toBe("majority");
  expect(await conflicts()).toEqual([expect.stringContaining("minority")]);
  await fleet.whole(3, 30_000);
});

test.each(
  rows([
    [3, "the leader stalls for 3 s"],
    [3, "the leader stalls for 45 s"],
    [3, "the leader stays cut off"],
  ]),
)("the quorum's change wins over a deletion on %d nodes if %s", async (nodes, heal) => {
  await boot(nodes);
  await fleet.write("declare");
  const sides = await partition();
  await fleet.write("delete", sides.isolated);
  await fleet.write(2, sides.leader);
  await heals[heal](sides);
  expect((await fleet.settled()).spec.replicas).toBe(2);
  await fleet.whole(2, 30_000);
});

test.each(["the leader stalls for 3 s", "the leader's agent restarts"] as const)(
  "the quorum keeps its history and its replicas without a change of the spec if %s",
  async (heal) => {
    await boot(3);
    await fleet.write("declare");
    const sides = await partition();
    const onFollower = () => world.running().filter(({ node }) => node === sides.follower);
    const [oldest] = onFollower();
    const before = await settled(agentOf(sides.leader).deployments.inspect(key));
    expect(before.ok).toBe(true);
    await heals[heal](sides);
    await fleet.settled();
    const founders = (await fleet.history()).flatMap(({ kind, actor }) => (kind === "founded" ? actor : []));
    expect(founders).not.toContain(sides.isolated.id);
    expect(onFollower().map(({ container }) => container)).toContain(defined(oldest, "a replica").container);
  },
);

test("a quorum that loses power at the heal keeps its history if only it has changed the spec", async () => {
  await boot(3);
  await fleet.write("declare");
  const sides = await partition();
  await fleet.write(2, sides.leader);
  await heals["the whole quorum loses power"](sides);
  expect((await fleet.settled()).spec.replicas).toBe(2);
  expect(await fleet.history()).not.toContainEqual(
    expect.objectContaining({ kind: "founded", actor: sides.isolated.id }),
  );
});

test("the quorum's last voter wins although its leader stays away for good", async () => {
  await boot(3);
  await fleet.write("declare");
  const sides = await partition();
  await fleet.write(4, sides.isolated);
  await fleet.write(2, sides.leader);
  await heals["the leader is destroyed"](sides);
  await world.run(8_000);
  expect((await fleet.view(sides.isolated))?.spec.replicas).toBe(2);
  await fleet.write(1, sides.isolated);
  expect((await fleet.settled()).spec.replicas).toBe(1);
  expect(await conflicts()).toHaveLength(1);
  const metrics = await settled(agentOf(sides.follower).fleet.metrics());
  expect(metrics.find(({ name }) => name === "muster_discarded_changes_total")?.samples).toMatchObject([
    { value: 1 },
  ]);
});

test.each([
  { minority: "delete", isFollowerOff: true },
  { minority: "delete", isFollowerOff: false },
  { minority: 4, isFollowerOff: true },
  { minority: 4, isFollowerOff: false },
] as const)(
  "a voter that was off during the merge does not repeat it: %j",
  async ({ minority, isFollowerOff }) => {
    await boot(3);
    await fleet.write("declare");
    const { leader, follower, isolated } = await partition();
    await fleet.write(minority, isolated);
    await fleet.write(2, leader);
    await world.run(1_000);
    world.powerOff(leader);
    await world.run(60_000);
    world.net.healAll();
    await world.run(60_000);
    if (minority !== "delete") await fleet.write(1, isolated);
    const before = (await fleet.view(isolated))?.spec.replicas;
    expect(before).toBe(minority === "delete" ? undefined : 1);
    if (isFollowerOff) world.powerOff(follower);
    await world.run(20_000);
    await world.startAgent(leader);
    await world.run(quorumMemoryMs + 30_000);
    expect((await fleet.view(isolated))?.spec.replicas).toBe(before);
  },
);

test("a voter that returns with a change that has already lost does not replace the later ones", async () => {
  await boot(3);
  await fleet.write("declare");
  const { leader, follower, isolated } = await partition();
  await fleet.write(2, leader);
  await fleet.write(4, isolated);
  await world.run(1_000);
  // After its restart, the follower has seen no node die, and starts no recovery of its own.
  for (const node of [leader, follower]) world.powerOff(node);
  await world.startAgent(follower);
  await world.run(70_000);
  world.net.healAll();
  await world.run(30_000);
  expect((await fleet.view(follower))?.spec.replicas).toBe(4);
  await fleet.write(1, follower);
  await world.startAgent(leader);
  await world.run(30_000);
  expect((await fleet.view(leader))?.spec.replicas).toBe(1);
});

test("a voter that returns with a deletion that the winner's predecessor has merged stops its replica", async () => {
  await boot(7);
  const [minority, majority] = [world.nodes.slice(0, 3), world.nodes.slice(3)];
  cut(world, minority);
  await world.run(12_000);
  await fleet.write("declare", minority[0], withImage("minority"));
  await fleet.write("declare", majority[0], withImage("majority"));
  await world.run(3_000);
  const absent = defined(leaderAmong(minority), "a leader");
  await fleet.write("delete", absent);
  world.powerOff(absent);
  world.net.healAll();
  await world.run(20_000);
  expect(await fleet.history()).toContainEqual(expect.objectContaining({ kind: "conflict" }));
  await fleet.write("delete");
  await world.run(5_000);
  await fleet.write("declare");
  await world.startAgent(absent);
  await fleet.settled();
  await fleet.whole(3, 30_000);
  expect(await fleet.history()).not.toContainEqual(expect.objectContaining({ kind: "conflict" }));
});

test("the quorum's deletion wins if its leader is destroyed before it has published the tombstone", async () => {
  await boot(3);
  await fleet.write("declare");
  const { leader, isolated } = await partition();
  await fleet.write(4, isolated);
  const deletion = agentOf(leader).deployments.delete(key, options());
  expect(await settled(deletion.finally(() => world.destroy(leader)))).toMatchObject({ ok: true });
  world.net.healAll();
  await fleet.whole(0, 30_000);
  await world.run(15_000);
  expect(await fleet.view()).toBeUndefined();
  expect(world.logged("discarded-by-deletion")[0]).toMatchObject({ replicas: 4 });
});

test("the quorum's spec wins if its leader is destroyed before it has published the new epoch", async () => {
  await boot(3);
  await fleet.write("declare");
  const { leader, isolated } = await partition();
  await fleet.write(4, isolated);
  await fleet.write(2, leader);
  world.net.healAll();
  expect(await world.until(() => agentOf(leader).cohorts()[0]?.state?.epoch !== 1, 20_000, 0.02)).toBe(true);
  world.destroy(leader);
  await world.run(10_000);
  expect((await fleet.settled()).spec.replicas).toBe(2);
  expect(await conflicts()).toHaveLength(1);
});

test.each([
  { recovers: "the minority", writes: true, warnings: 1 },
  { recovers: "the minority", writes: false, warnings: 0 },
  { recovers: "a survivor", writes: true, warnings: 2 },
  { recovers: "a survivor", writes: false, warnings: 0 },
])("a store's losing side reports its own writes: %j", async ({ recovers, writes, warnings }) => {
  await boot(3);
  await world.run(12_000);
  const put = async (node: SimulatedNode): Promise<void> => {
    const value = { key: `k${++requests}`, bytes: new Uint8Array(1), secret: false };
    expect(await settled(agentOf(node).stores.put(key, value, {}, options()))).toMatchObject({ ok: true });
  };
  const [first, second, isolated] = [world.node(1), world.node(2), world.node(3)];
  const lost = recovers === "a survivor" ? [first, second] : [];
  await put(first);
  await world.run(1_000);
  cut(world, [isolated]);
  await world.run(8_000);
  if (writes || lost.length === 0) await put(first);
  for (const node of lost) world.powerOff(node);
  expect(await settled(agentOf(isolated).stores.recover(key, { lostAreOff: true }))).toMatchObject({
    ok: true,
  });
  if (writes || lost.length > 0) await put(isolated);
  world.net.healAll();
  for (const node of lost) await world.startAgent(node);
  await world.run(30_000);
  expect(world.logged("discarded-by-conflict")).toHaveLength(warnings);
});

test("the quorum wins over both parts of a minority that has split again, while its leader stalls", async () => {
  await boot(5);
  await fleet.write("declare");
  const sides = await partition();
  cut(world, [sides.isolated]);
  await world.run(15_000);
  for (const [at, node] of sides.minority.entries()) await fleet.write(4 + at, node);
  await fleet.write(2, sides.leader);
  world.stopAgent(sides.follower, 10_000);
  await stall(sides.leader, 10_000);
  expect((await fleet.settled()).spec.replicas).toBe(2);
  // The two parts may meet first, and the history of that meeting ends with their cohort.
  const logged = JSON.stringify(world.logged("discarded-by-conflict"));
  for (const replicas of [4, 5]) expect(logged).toContain(`muster scale web -n default ${replicas}`);
});

test("voters that return after a real outage yield, although the survivor had missed their last change", async () => {
  await boot(3);
  await fleet.write("declare");
  await world.run(5_000);
  const [survivor, ...others] = [world.node(1), world.node(2), world.node(3)] as const;
  world.powerOff(survivor);
  await world.run(5_000);
  await fleet.write(2, others[0]);
  for (const node of others) world.powerOff(node);
  await world.startAgent(survivor);
  await world.run(10_000);
  expect(await settled(agentOf(survivor).deployments.recover(key, false))).toMatchObject({ ok: true });
  await fleet.write(4, survivor);
  for (const node of others) await world.startAgent(node);
  expect((await fleet.settled()).spec.replicas).toBe(4);
  expect(await conflicts()).toHaveLength(1);
  expect(await fleet.history()).toContainEqual(
    expect.objectContaining({ kind: "founded", actor: survivor.id }),
  );
});

test.each([
  { nodes: 5, stallMs: 3_000 },
  { nodes: 8, stallMs: 0 },
])(
  "nodes that were never cut off read and write the quorum's document as the partition heals: %j",
  async ({ nodes, stallMs }) => {
    await boot(nodes);
    const put = (node: SimulatedNode, content: string, ifMatch?: string) =>
      agentOf(node).documents.put({ ...key, content }, { ...options(), ...(ifMatch && { ifMatch }) });
    await settled(put(world.node(1), "old"));
    const { leader, minority } = await partition();
    const written = await settled(put(leader, "new"));
    const clients = world.nodes.filter((node) => node !== leader && !minority.includes(node));
    if (stallMs > 0) world.stopAgent(leader, stallMs);
    world.net.healAll();
    const reads: Promise<string>[] = [];
    const read = async (node: SimulatedNode): Promise<string> => {
      const response = await agentOf(node).documents.get(key);
      return response.ok ? response.value.content : response.error.code;
    };
    // Keep reading while the directory nodes exchange their records.
    const writes: ReturnType<typeof put>[] = [];
    for (let step = 0; step < 25; step++) {
      reads.push(...clients.map(read));
      writes.push(put(defined(clients.at(-1), "a node"), "new", written.ok ? written.value.etag : "none"));
      await world.run(100);
    }
    expect(new Set(await settled(Promise.all(reads)))).toEqual(new Set(["new"]));
    expect((await settled(Promise.all(writes))).filter(({ ok }) => !ok)).toEqual([]);
  },
);

test("a change that only a follower has stored does not hide the quorum's next change", async () => {
  await boot(3);
  await fleet.write("declare");
  await world.run(15_000);
  const leader = defined(leaderAmong(world.nodes), "a leader");
  const [first, second] = world.nodes.filter((node) => node !== leader);
  const [follower, other] = [defined(first, "a node"), defined(second, "a node")];
  // The leader sends an entry, and loses power before its own sync ends.
  world.net.cut(leader.id, other.id);
  leader.syncMs = [50, 50];
  agentOf(leader)
    .deployments.scale(key, 4, options())
    .catch(() => undefined);
  const hasEntry = (): boolean => agentOf(follower).cohorts()[0]?.remains()?.state.spec.replicas === 4;
  expect(await world.until(hasEntry, 2_000, 1)).toBe(true);
  await world.run(5);
  world.powerOff(leader);
  leader.syncMs = other.syncMs;
  world.net.healAll();
  cut(world, [follower]);
  await world.startAgent(leader);
  await world.run(20_000);
  await fleet.write(5, follower);
  await fleet.write(2, leader);
  world.net.healAll();
  expect((await fleet.settled()).spec.replicas).toBe(2);
  expect(await conflicts()).toHaveLength(1);
});
