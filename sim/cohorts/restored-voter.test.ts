/**
 * A voter's disk is restored from a snapshot, while another machine has the later writes. The intact copy stays, and a
 * write that cannot stay is reported as a conflict.
 */
import { expect, test } from "bun:test";
import type { CohortState } from "../../src/core/cohort/state.ts";
import { defined } from "../../src/model/assert.ts";
import { expiryWaitMs, fencingToken, leaseWaitMs, restartLeaseMs } from "../../src/model/cohort/lease.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { seeds } from "../../test/rounds.ts";
import { WatchClient } from "../checkers/watch.ts";
import { Jobs } from "../deployments/jobs-fleet.ts";
import { key, OneVolume, plainSpec, replicatedSpec } from "../storage/one-volume.ts";
import { hasLostQuorum } from "../workloads/confirming-operator.ts";
import { isolate } from "../workloads/exclusive.ts";
import { templateOf } from "../workloads/profile.ts";
import type { SimulatedNode, World } from "../world/world.ts";

let requests = 0;

/** Starts a fleet without automatic recovery after quorum loss. */
async function started(nodes: number, seed = 1): Promise<OneVolume> {
  const fleet = await OneVolume.empty({ seed, nodes });
  await fleet.world.run(12_000);
  return fleet;
}

async function tryPut(world: World, node: SimulatedNode, name: string): Promise<unknown> {
  const value = { key: name, bytes: Buffer.from(name), secret: false };
  const options = { requestId: `w${++requests}` };
  return world.settle(defined(node.agent, "an agent").stores.put(key, value, {}, options), 40_000);
}

async function put(world: World, node: SimulatedNode, ...keys: readonly string[]): Promise<void> {
  for (const name of keys) expect(await tryPut(world, node, name)).toMatchObject({ ok: true });
  await world.run(2_000);
}

/** Acquires and releases a lock, and returns its fence. */
async function nextFence(world: World, node: SimulatedNode): Promise<number> {
  const reading = new AbortController();
  const request = { lock: "turn", by: node.name, keep: false, signal: reading.signal };
  const acquire = async (): Promise<number | undefined> => {
    const lines = await defined(node.agent, "an agent").stores.lock(key, request);
    if (lines.ok) for await (const line of lines.value) if (line.held) return line.fence;
    return undefined;
  };
  const fence = await world.settle(acquire(), 30_000);
  reading.abort();
  await world.run(1_000);
  return defined(fence, "a fence");
}

/** Returns the leader's node, and then the others. */
function leaderFirst(world: World): readonly [SimulatedNode, SimulatedNode, SimulatedNode] {
  const leader = world.live.find(({ agent }) => agent?.cohorts().some(({ isLeader }) => isLeader));
  const [second, third] = world.live.filter((node) => node !== leader);
  const other = defined(second, "a second node");
  return [defined(leader, "a leader"), other, third ?? other];
}

/** Returns a function that powers the machine off, and restores its database as it is now. */
function snapshot(world: World, node: SimulatedNode): () => void {
  const image = node.disk.image();
  return () => {
    if (node.isPowered) world.powerOff(node);
    node.disk.restore(image);
  };
}

/** Waits until the cohort has a leader and all machines have its state, and returns that state. */
async function agreed(
  fleet: OneVolume,
  holds: (state: CohortState) => boolean = () => true,
): Promise<CohortState> {
  const members = () => fleet.world.live.map(({ agent }) => agent?.cohorts()[0]);
  const stateOf = () => members().find((member) => member?.isCurrentLeader)?.state;
  await fleet.until("agreement", () => {
    const state = stateOf();
    return (
      state !== undefined &&
      holds(state) &&
      members().every((member) => member?.id === state.group && member.state?.index === state.index)
    );
  });
  const state = defined(stateOf(), "the leader's state");
  for (const member of members()) expect(member?.state).toEqual(state);
  return state;
}

const keysIn = ({ store }: CohortState): readonly string[] => store?.values.map((one) => one.key) ?? [];
const conflictsIn = ({ history }: CohortState): readonly string[] =>
  history.filter(({ kind }) => kind === "conflict").map(({ cause }) => cause);

test.each(["stays up", "loses power too"])(
  "a store keeps the last write that its restored sole voter has lost, if the learner %s",
  async (learnerFate) => {
    await using fleet = await started(2);
    const { world } = fleet;
    await put(world, world.node(1), "first");
    const [voter, learner] = leaderFirst(world);
    const restore = snapshot(world, voter);
    await put(world, voter, "later");
    restore();
    if (learnerFate !== "stays up") {
      world.powerOff(learner);
      await world.startAgent(learner);
    }
    await world.startAgent(voter);
    // The voter accepts no write before it has asked its learner.
    await tryPut(world, voter, "next");
    await put(world, voter, "next");
    const state = await agreed(fleet);
    expect(keysIn(state)).toEqual(["first", "later", "next"]);
    expect(conflictsIn(state)).toEqual([]);
  },
);

test.each([false, true])(
  "a restored sole voter's own writes become a conflict when its learner returns (restarts in between: %p)",
  async (restarts) => {
    await using fleet = await started(2);
    const { world } = fleet;
    await put(world, world.node(1), "first");
    const [voter, learner] = leaderFirst(world);
    const restore = snapshot(world, voter);
    await put(world, voter, "a1", "a2");
    restore();
    world.powerOff(learner);
    await world.startAgent(voter);
    await put(world, voter, "b1", "b2", "b3");
    if (restarts) {
      world.killAgent(voter);
      await world.startAgent(voter);
    }
    await world.startAgent(learner);
    const state = await agreed(fleet, (one) => conflictsIn(one).length > 0);
    expect(keysIn(state)).toEqual(["a1", "a2", "first"]);
    expect(conflictsIn(state)).toEqual([expect.stringContaining("3 acknowledged changes may be lost")]);
  },
);

test("a discarded change is reported after its machine has reached no leader for a quarter of an hour", async () => {
  await using fleet = await started(3);
  const { world } = fleet;
  await put(world, world.node(1), "first");
  const [restored, absent, lagging] = leaderFirst(world);
  const restore = snapshot(world, restored);
  world.powerOff(lagging);
  await put(world, restored, "a");
  restore();
  world.powerOff(absent);
  await Promise.all([restored, lagging].map(async (node) => world.startAgent(node)));
  await put(world, restored, "b");
  await world.startAgent(absent);
  const hasLostChange = (): boolean =>
    absent.agent?.cohorts().some(({ state }) => state && keysIn(state).includes("a")) === true;
  expect(hasLostChange()).toBe(true);
  while (hasLostChange()) await world.run(0.1);
  isolate(world, absent);
  await world.run(900_000);
  expect(conflictsIn(defined(restored.agent?.cohorts()[0]?.state, "a state"))).toEqual([]);
  world.net.healAll();
  const state = await agreed(fleet, (one) => conflictsIn(one).length > 0);
  expect(conflictsIn(state)).toEqual([expect.stringContaining("1 acknowledged change may be lost")]);
});

test("a learner mixes no logs when its restored sole voter repeats an election and then writes", async () => {
  await using fleet = await started(2);
  const { world } = fleet;
  await fleet.apply(plainSpec([]));
  await world.run(2_000);
  const [voter, learner] = leaderFirst(world);
  const restore = snapshot(world, voter);
  // The lost entries are an election, and no user's change.
  world.killAgent(voter);
  await world.startAgent(voter);
  await world.run(3_000);
  restore();
  world.powerOff(learner);
  await world.startAgent(voter);
  for (const replicas of [2, 3]) await fleet.declare({ ...plainSpec([]), replicas });
  await world.startAgent(learner);
  await world.run(5_000);
  const state = await agreed(fleet);
  expect(state.spec.replicas).toBe(3);
  // Log indexes were reused, so subscribers need a new epoch.
  expect(state.epoch).toBeGreaterThan(1);
  expect(conflictsIn(state)).toEqual([]);
});

test("an exclusive deployment recovers by itself from its learner, with new tokens and never twice", async () => {
  await using fleet = await started(2);
  const { world } = fleet;
  const spec: DeploymentSpec = { ...plainSpec([]), guarantee: "exclusive", place: { perNode: 1 } };
  await fleet.apply(spec);
  await world.run(2_000);
  const [voter] = leaderFirst(world);
  const restore = snapshot(world, voter);
  await fleet.declare({ ...spec, replicas: 2 });
  await fleet.until("both replicas", () => world.running().length === 2);
  await world.run(2_000);
  const before = await agreed(fleet);
  restore();
  await world.startAgent(voter);
  const after = await agreed(fleet, ({ group }) => {
    const running = world.running();
    expect(new Set(running.map(({ replica }) => replica)).size).toBe(running.length);
    // The promises of the new cohort have the tokens of its epoch.
    return group !== before.group && running.filter(({ promise }) => promise.startsWith(group)).length === 2;
  });
  expect(after.spec).toEqual(before.spec);
  expect(after.epoch).toBeGreaterThan(before.epoch);
});

test("a recovery waits only once for the lease of a planned restart", async () => {
  await using fleet = await started(2);
  const { world } = fleet;
  const restores = new Map(world.nodes.map((node) => [node, snapshot(world, node)]));
  await fleet.apply({ ...plainSpec([]), replicas: 2, guarantee: "exclusive", place: { perNode: 1 } });
  await fleet.until("both replicas", () => world.running().length === 2);
  await world.run(2_000);
  const [voter] = leaderFirst(world);
  const before = await agreed(fleet);
  await world.settle(world.stopForRestart(voter), 10_000);
  restores.get(voter)?.();
  await world.startAgent(voter);
  const areReplaced = (): boolean => {
    const running = world.running();
    expect(new Set(running.map(({ replica }) => replica)).size).toBe(running.length);
    return running.filter(({ promise }) => !promise.startsWith(before.group)).length === 2;
  };
  await world.run(restartLeaseMs);
  expect(world.running().filter(({ promise }) => !promise.startsWith(before.group))).toEqual([]);
  const remainingMs = expiryWaitMs(restartLeaseMs) - restartLeaseMs + leaseWaitMs;
  await fleet.until("both new replicas", areReplaced, remainingMs + 20_000);
});

test("a replicated volume continues by itself after its sole voter's database is restored", async () => {
  await using fleet = await started(2);
  const { world } = fleet;
  const spec = replicatedSpec();
  await fleet.apply(spec);
  await fleet.hasCurrent(2);
  const [voter] = leaderFirst(world);
  const restore = snapshot(world, voter);
  await fleet.apply({ ...spec, template: { ...spec.template, stopTimeoutMs: 1_234 } });
  await fleet.write("later");
  const before = await agreed(fleet);
  await world.run(2_000);
  restore();
  await world.startAgent(voter);
  await agreed(
    fleet,
    ({ group }) => group !== before.group && fleet.replica?.promise.startsWith(group) === true,
  );
  await fleet.hasCurrent(2);
  expect(fleet.files()).toContain("later");
});

test.each(["stays connected", "is cut off at the handover"])(
  "a store continues after its sole voter is restored to when it was the learner, if the former voter %s",
  async (fate) => {
    await using fleet = await started(2);
    const { world } = fleet;
    await put(world, world.node(1), "first");
    const [former, voter] = leaderFirst(world);
    const restore = snapshot(world, voter);
    const { fleet: nodes } = defined(former.agent, "an agent");
    const member = defined(former.agent?.cohorts()[0], "a member");
    void nodes.availabilities.set(former.name, "draining");
    while (member.isLeader || member.status().voters.includes(former.id)) await world.run(0.25);
    // The cohort's state lists the new voter one entry later than Raft does.
    if (fate !== "stays connected") isolate(world, former);
    await world.run(2_000);
    restore();
    world.net.healAll();
    await world.startAgent(voter);
    // Each log now names the other machine as the only voter.
    await agreed(fleet);
    await put(world, voter, "next");
    expect(keysIn(await agreed(fleet))).toEqual(["first", "next"]);
  },
);

test("a replica's node recovers a deployment that no disk has a log of", async () => {
  await using fleet = await started(2);
  const { world } = fleet;
  const restores = new Map(world.nodes.map((node) => [node, snapshot(world, node)]));
  // The second node gets the promise and the cohort record, but no log.
  const spec = { ...plainSpec([]), replicas: 2, place: { perNode: 1 } };
  await fleet.declare(spec);
  await fleet.until("both replicas", () => world.running().length === 2);
  await world.run(2_000);
  const [voter, holder] = leaderFirst(world);
  defined(restores.get(voter), "a snapshot")();
  const { group } = defined(holder.agent?.cohorts()[0]?.state, "the learner's state");
  world.killAgent(holder);
  holder.disk.records.get("snapshots")?.delete(group);
  holder.disk.records.get("hard-states")?.delete(group);
  holder.disk.logs.delete(group);
  await world.startAgent(holder);
  expect(holder.agent?.cohorts()).toEqual([]);
  await world.startAgent(voter);
  await agreed(fleet, (state) => state.group !== group && world.running().length === 2);
});

test.each(seeds(3, 12))(
  "seed %d: a restored voter and a lagging one do not outvote a third that is up, behind a slow link",
  async (seed) => {
    await using fleet = await started(3, seed);
    const { world } = fleet;
    await put(world, world.node(1), "first");
    const [restored, intact, lagging] = leaderFirst(world);
    const restore = snapshot(world, restored);
    world.powerOff(lagging);
    await put(world, restored, "later");
    restore();
    world.powerOff(intact);
    for (const { id } of [restored, lagging]) world.net.congest(intact.id, id, 50);
    await Promise.all([restored, lagging, intact].map(async (node) => world.startAgent(node)));
    expect(keysIn(await agreed(fleet))).toEqual(["first", "later"]);
  },
);

test("two former voters with older disks do not outvote a voter that has a leader", async () => {
  await using fleet = await started(5);
  const { world } = fleet;
  await put(world, world.node(1), "first");
  const [intact] = leaderFirst(world);
  const member = defined(intact.agent?.cohorts()[0], "a member");
  const others = world.live.filter((node) => node !== intact && member.status().voters.includes(node.id));
  const restores = others.map((node) => snapshot(world, node));
  for (const node of others) {
    world.powerOff(node);
    await fleet.until("a new voter", () => !member.status().voters.includes(node.id), 600_000);
    await world.run(2_000);
  }
  await put(world, intact, "later");
  for (const restore of restores) restore();
  for (const node of others) await world.startAgent(node);
  // Only the directory nodes could tell the two that they were removed.
  for (const node of world.live)
    if (node !== intact && !others.includes(node)) for (const { id } of others) world.net.cut(node.id, id);
  await world.run(20_000);
  expect(fleet.lines.filter((line) => line.includes("were rolled back"))).toEqual([]);
  expect(others.filter(({ agent }) => agent?.cohorts().some(({ isLeader }) => isLeader))).toHaveLength(0);
  expect(keysIn(defined(intact.agent?.cohorts()[0]?.state, "a state"))).toEqual(["first", "later"]);
});

test.each(seeds(4, 12))(
  "seed %d: the members agree and report a conflict after two voters have outvoted an absent one",
  async (seed) => {
    await using fleet = await started(3, seed);
    const { world } = fleet;
    await put(world, world.node(1), "first");
    const [restored, absent, lagging] = leaderFirst(world);
    const restore = snapshot(world, restored);
    world.powerOff(lagging);
    // The lost entries include an election, whose term may be above or below the next one.
    world.killAgent(restored);
    await world.startAgent(restored);
    await put(world, restored, "a");
    restore();
    world.powerOff(absent);
    await Promise.all([restored, lagging].map(async (node) => world.startAgent(node)));
    await put(world, restored, "b");
    await world.startAgent(absent);
    const state = await agreed(fleet, (one) => conflictsIn(one).length > 0);
    expect(keysIn(state)).toHaveLength(2);
    expect(conflictsIn(state)).toEqual([expect.stringContaining("1 acknowledged change may be lost")]);
  },
);

test.each(["boots", "was cut off"])(
  "fences, versions and tokens rise after a restored voter and one that %s outvote the third, with clocks in 1970",
  async (laggingFate) => {
    await using fleet = await started(3);
    const { world } = fleet;
    const spec: DeploymentSpec = { ...plainSpec([]), guarantee: "exclusive" };
    await put(world, world.node(1), "first");
    await nextFence(world, world.node(1));
    await fleet.apply(spec);
    const [restored, absent, lagging] = leaderFirst(world);
    const numbers = async (stopTimeoutMs: number): Promise<readonly number[]> => {
      await put(world, restored, `key${stopTimeoutMs}`);
      const fence = await nextFence(world, restored);
      const template = { ...spec.template, stopTimeoutMs };
      const options = { requestId: `w${++requests}`, createOnly: false };
      await world.settle(
        defined(restored.agent, "an agent").deployments.declare({ ...spec, template }, options),
        10_000,
      );
      const states = () => restored.agent?.cohorts().flatMap(({ state }) => state ?? []) ?? [];
      await fleet.until("the new replica", () =>
        states().some(
          ({ promises, templateHash, spec: applied }) =>
            applied.template.stopTimeoutMs === stopTimeoutMs &&
            promises.get(fleet.replica?.promise ?? "")?.templateHash === templateHash,
        ),
      );
      const id = defined(fleet.replica?.promise, "a replica");
      const version = states().find(({ store }) => store !== undefined)?.store?.version ?? 0;
      return [fence, version, Number(fencingToken({ id, epoch: 1 }))];
    };
    await world.run(2_000);
    const restore = snapshot(world, restored);
    if (laggingFate === "boots") world.powerOff(lagging);
    else isolate(world, lagging);
    await world.run(3_000);
    const before = await numbers(1_001);
    restore();
    world.powerOff(absent);
    world.net.healAll();
    for (const node of [restored, lagging]) node.skewMs = -world.clock.wallMs();
    for (const node of [restored, lagging]) if (!node.isPowered) await world.startAgent(node);
    await world.run(5_000);
    const after = await numbers(1_002);
    expect(after.map((number, at) => number > (before[at] ?? Infinity))).toEqual([true, true, true]);
  },
);

test("a store is not recovered from a lagging learner while its sole voter is quarantined", async () => {
  await using fleet = await started(2);
  const { world } = fleet;
  await put(world, world.node(1), "first");
  const [voter, learner] = leaderFirst(world);
  world.powerOff(learner);
  await world.run(15_000);
  await put(world, voter, "later");
  voter.agent?.cohorts()[0]?.setAside(new Error("an unreadable entry"));
  await world.startAgent(learner);
  await world.run(30_000);
  expect(await tryPut(world, learner, "refused")).toMatchObject({ ok: false });
  expect(world.failures.splice(0)).toEqual([expect.stringContaining("group quarantined")]);
  world.killAgent(voter);
  await world.startAgent(voter);
  expect(keysIn(await agreed(fleet))).toEqual(["first", "later"]);
});

test.each([0, 1])(
  "a document keeps the content that its restored sole voter has lost, after %d writes on that voter alone",
  async (writesAlone) => {
    await using fleet = await started(2);
    const { world } = fleet;
    const write = async (node: SimulatedNode, content: string): Promise<void> => {
      const writing = defined(node.agent, "an agent").documents.put(
        { ...key, content },
        { requestId: content },
      );
      expect(await world.settle(writing, 40_000)).toMatchObject({ ok: true });
      await world.run(2_000);
    };
    await write(world.node(1), "first");
    const [voter, learner] = leaderFirst(world);
    const restore = snapshot(world, voter);
    await write(voter, "later");
    restore();
    world.powerOff(learner);
    await world.startAgent(voter);
    if (writesAlone > 0) await write(voter, "alone");
    await world.startAgent(learner);
    await agreed(fleet, (state) => state.epoch > 1 && conflictsIn(state).length === writesAlone);
    const read = await world.settle(defined(voter.agent, "an agent").documents.get(key), 10_000);
    expect(read).toMatchObject({ value: { content: "later" } });
  },
);

test.each([2, 3])("a job repeats no run after its leader is restored, in a fleet of %d", async (nodes) => {
  const jobs = new Jobs(1, nodes);
  const { world } = jobs;
  await world.boot();
  await jobs.declare("report", { schedule: "* * * * *", tries: 1 }, [0, 3_000], { guarantee: "exclusive" });
  await world.run(12_000);
  const [leader] = leaderFirst(world);
  const restore = snapshot(world, leader);
  await world.run(60_000);
  restore();
  await world.startAgent(leader);
  await world.run(60_000);
  expect((await jobs.runs("report")).map(({ result }) => result)).toEqual(["ok", "ok"]);
  expect(jobs.begun).toHaveLength(2);
  await world.close();
  expect(world.failures).toEqual([]);
});

test("a watch follows a one-node fleet that returns with an older disk", async () => {
  await using fleet = await started(1);
  const { world } = fleet;
  await fleet.apply(plainSpec([]));
  const restore = snapshot(world, world.node(1));
  for (const replicas of [2, 3, 4, 5]) await fleet.declare({ ...plainSpec([]), replicas });
  await fleet.until("five replicas", () => world.running().length === 5);
  const client = new WatchClient(world).moveTo(world.node(1));
  const desired = (): number | undefined => client.states.get("default/db")?.is.desired;
  await fleet.until("the newest state", () => desired() === 5);
  restore();
  await world.startAgent(world.node(1));
  client.moveTo(world.node(1));
  await fleet.until("the restored state", () => desired() === 1 && client.unsure?.length === 0, 20_000);
  client.leave();
});

test("a restored former voter and one that was off do not form a majority of the old voters", async () => {
  await using fleet = await started(7);
  const { world } = fleet;
  await put(world, world.node(1), "first");
  const leaders = () => world.live.filter(({ agent }) => agent?.cohorts()[0]?.isLeader === true);
  const isMember = ({ agent }: SimulatedNode): boolean => agent?.cohorts().length === 1;
  const voters = world.live.filter(isMember);
  const outsider = defined(
    world.live.find((node) => !isMember(node)),
    "a node",
  );
  const restore = snapshot(world, defined(voters[1], "a voter"));
  for (const voter of voters) {
    world.powerOff(voter);
    const isReplaced = (): boolean =>
      leaders()[0]?.agent?.cohorts()[0]?.record.voters.includes(voter.id) === false;
    expect(await world.until(isReplaced, 600_000)).toBe(true);
    await world.run(2_000);
  }
  await put(world, outsider, "later");
  restore();
  for (const voter of voters.slice(0, 2)) await world.startAgent(voter);
  await world.run(25_000);
  const states = leaders().flatMap(({ agent }) => agent?.cohorts()[0]?.state ?? []);
  expect(states.map(keysIn)).toEqual([["first", "later"]]);
  expect(voters.filter(isMember).map(({ name }) => name)).toEqual([]);
});

test("a machine whose snapshot is older than a store marks its answer, and creates no second store", async () => {
  await using fleet = await started(2);
  const { world } = fleet;
  const [restored, other] = [world.node(1), world.node(2)];
  const restore = snapshot(world, restored);
  await put(world, other, "first");
  isolate(world, restored);
  restore();
  await world.startAgent(restored);
  await world.run(15_000);
  const agent = defined(restored.agent, "an agent");
  const read = () => world.settle(agent.stores.get(key, "first", {}), 30_000);
  expect(await read()).toMatchObject({ error: { code: "not-found" } });
  expect(agent.fleet.isInMinority()).toBe(true);
  expect(await tryPut(world, restored, "second")).toMatchObject({ error: { code: "no-quorum" } });

  world.net.healAll();
  await world.run(30_000);
  expect(await read()).toMatchObject({ ok: true });
});

test.each(["a store", "an exclusive deployment"])(
  "%s with one lost and one emptied voter advises the confirmation, which recovers it",
  async (kind) => {
    await using fleet = await OneVolume.empty({ seed: 1, nodes: 3, recoverAfterMs: 5_000 });
    const { world } = fleet;
    await world.run(12_000);
    const restores = new Map(world.nodes.map((node) => [node, snapshot(world, node)]));
    const change = async (node: SimulatedNode): Promise<unknown> => {
      if (kind === "a store") return tryPut(world, node, "first");
      const spec: DeploymentSpec = {
        ...key,
        replicas: 0,
        guarantee: "exclusive",
        template: templateOf("web", 0),
      };
      const options = { requestId: `w${++requests}`, createOnly: false };
      return world.settle(defined(node.agent, "an agent").deployments.declare(spec, options), 40_000);
    };
    expect(await change(world.node(1))).toMatchObject({ ok: true });
    await world.run(2_000);
    const [lost, restored, intact] = leaderFirst(world);
    world.destroy(lost);
    restores.get(restored)?.();
    await world.startAgent(restored);
    await world.run(30_000);
    expect(await change(intact)).toMatchObject({
      error: { code: "no-steward", helps: expect.arrayContaining([{ kind: "confirm-off" }]) },
    });
    expect(hasLostQuorum(world)).toBe(true);

    await world.settle(defined(intact.agent, "an agent").fleet.confirmOff(), 30_000);
    await world.run(30_000);
    expect(hasLostQuorum(world)).toBe(false);
    expect(await change(intact)).toMatchObject({ ok: true });
  },
);
