/** A replica that can run only on its node keeps running while lineages are recovered and merged. */
import { afterEach, expect, spyOn, test } from "bun:test";
import { checked } from "../../src/cli/deployments/run/flags-to-spec.ts";
import { causeText } from "../../src/model/causes/cause.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { jobDefaults, restartOfJob } from "../../src/model/jobs/job.ts";
import { pause } from "../../src/ports/clock.ts";
import type { Transport } from "../../src/ports/transport.ts";
import { decodeAs } from "../../src/wire/encoding/codec.ts";
import { methods } from "../../src/wire/rpc/methods.ts";
import { keyOf, resultOf, deploy } from "../scheduling/harness.ts";
import { agent, agentOf, bootWorld, closeWorld, world } from "../storage/harness.ts";
import type { Doubles, SimulatedNode } from "../world/world.ts";
import { watchRoutes } from "../fleet/reboot-harness.ts";
import { defined } from "../../src/model/assert.ts";

afterEach(closeWorld);

const web = { ...keyOf("web"), replicas: 1, template: singleContainer({ image: "web" }) };
const pinnedTo = ({ name }: SimulatedNode): DeploymentSpec => ({ ...web, place: { on: [`node=${name}`] } });
const runningPromises = (): string[] => world.running().map(({ promise }) => promise);
const loggedPromises = (): string[] => [...(agent().cohorts()[0]?.state?.promises.keys() ?? [])];
const lineageCount = (): number =>
  new Set(world.live.flatMap((node) => agentOf(node).cohorts()).map(({ id }) => id)).size;

/** Boots a fleet, and returns a set of nodes whose requests to merge a lineage are lost. */
async function boot(nodes: number, doubles: Doubles = {}, lostOffers = 0): Promise<Set<SimulatedNode>> {
  const blocked = new Set<SimulatedNode>();
  const transport = (real: Transport, node: SimulatedNode): Transport => {
    const call = real.call.bind(real);
    real.call = async (to, method, payload, options) => {
      if (blocked.has(node) && method === methods.change.name) {
        const { group, change } = decodeAs(methods.change.request, payload);
        if (change.kind === "met" && change.from.group !== group) throw new Error("blocked");
        if (change.kind === "met" && lostOffers-- > 0) throw new Error("lost");
      }
      return call(to, method, payload, options);
    };
    return real;
  };
  await bootWorld({ seed: 1, nodes, recoverAfterMs: 3_000, doubles: { ...doubles, transport } });
  return blocked;
}

async function declare(spec: DeploymentSpec, node = world.node(1)): Promise<void> {
  await resultOf(agentOf(node).deployments.declare(spec, { requestId: node.name, createOnly: true }));
  await world.run(2_000);
}

/** Partitions the fleet, and waits for long enough that each side recovers its deployments. */
async function cutOff(...side: readonly SimulatedNode[]): Promise<void> {
  for (const a of side) for (const b of world.nodes) if (!side.includes(b)) world.net.cut(a.id, b.id);
  await world.run(10_000);
}

async function heal(): Promise<void> {
  expect(lineageCount()).toBe(2);
  world.net.healAll();
  await world.run(5_000);
}

async function expectMergedWith(promises: readonly string[]): Promise<void> {
  expect(await world.until(() => lineageCount() === 1, 20_000)).toBe(true);
  await world.run(2_000);
  expect(promises).toHaveLength(1);
  expect(runningPromises()).toEqual([...promises]);
}

test("the leader does not forget a replica that its node still holds for the losing lineage", async () => {
  const blocked = await boot(3);
  await declare(pinnedTo(world.node(3)));
  const before = runningPromises();
  await cutOff(world.node(3));
  blocked.add(world.node(3));
  await heal();
  expect(loggedPromises()).toEqual(expect.arrayContaining(before));
  blocked.clear();
  await expectMergedWith(before);
});

test("a replica of the losing lineage is adopted if another node merges first", async () => {
  const blocked = await boot(5);
  const [other, holder] = [world.node(4), world.node(5)];
  await cutOff(other, holder);
  await declare(pinnedTo(holder));
  await declare(pinnedTo(holder), other);
  const before = runningPromises();
  blocked.add(other).add(holder);
  await heal();
  blocked.delete(other);
  await world.run(10_000);
  blocked.clear();
  await expectMergedWith(before);
});

test.each(["runs", "starts after a power cut", "is offered twice"])(
  "a replica of the losing lineage that %s is adopted, although the winner's slot is empty",
  async (state) => {
    let pauseMs = 0;
    const blocked = await boot(
      5,
      {
        runtime: (real, { clock }) => ({
          ...real,
          create: (...args) => pause(clock, pauseMs).then(() => real.create(...args)),
        }),
      },
      state === "is offered twice" ? 1 : 0,
    );
    const [other, holder] = [world.node(4), world.node(5)];
    await declare(pinnedTo(holder));
    await cutOff(other, holder);
    const leaderOf = (nodes: readonly SimulatedNode[]) =>
      defined(
        nodes.flatMap((node) => agentOf(node).cohorts()).find(({ isLeader }) => isLeader),
        "a leader",
      );
    const [loser, winner] = [leaderOf([other, holder]), leaderOf(world.nodes.slice(0, 3))];
    const promise = defined(runningPromises()[0], "the replica");
    await world.settle(loser.change("replace", { kind: "replace-replica", promise }), 1_000);
    await world.run(2_000);
    const before = runningPromises();
    if (state === "starts after a power cut") {
      pauseMs = 8_000;
      world.powerOff(holder);
      await world.startAgent(holder);
    }
    // The winner has merged an earlier state of the losing lineage.
    const from = { group: loser.id, specVersion: 0, line: [] };
    await world.settle(winner.change("earlier", { kind: "met", node: other.id, from, held: [] }), 1_000);
    blocked.add(other).add(holder);
    await heal();
    await world.run(10_000);
    blocked.clear();
    await expectMergedWith(before);
  },
);

test.each(["has merged", "is gone"])(
  "a job runs again if a lineage that stopped its try %s",
  async (fate) => {
    await boot(3);
    const holder = world.node(3);
    const template = singleContainer({ image: "web" }, { restart: restartOfJob(jobDefaults) });
    await declare({ ...pinnedTo(holder), template, job: jobDefaults });
    const promises = runningPromises();
    const winner = defined(agent().cohorts()[0], "the leader");
    const { deployment, founder } = winner.record;
    const ancestry = { founder, first: { group: winner.id, epoch: 1, founder }, groupsBefore: [winner.id] };
    const group = `${deployment}.2.00000000`;
    const cohort = { group, deployment, epoch: 2, term: 1, voters: [world.node(2).id], ...ancestry };
    // A descendant inherits the try, because the winner's voters seem to be gone.
    const calls = spyOn(agentOf(holder).peers, "call").mockRejectedValue(new Error("overloaded"));
    const acknowledgement = { cohort, acked: [], unknown: [] };
    await world.settle(agent().peers.call(holder.id, methods.acknowledge, acknowledgement, 1_000), 2_000);
    calls.mockRestore();
    const release = { cohort, promises, reason: causeText("replaced") };
    await world.settle(agent().peers.call(holder.id, methods.release, release, 1_000), 2_000);
    await world.settle(winner.change("hold", { kind: "hold", epoch: 3 }), 1_000);
    await world.until(() => winner.state?.history.at(-1)?.kind === "broken", 1_000);
    const from = { group, specVersion: 0, line: [] };
    if (fate === "has merged")
      await world.settle(
        winner.change("met", { kind: "met", node: world.node(2).id, from, held: [] }),
        1_000,
      );
    expect(await world.until(() => runningPromises().some((id) => !promises.includes(id)), 30_000)).toBe(
      true,
    );
  },
);

test("a late acknowledgement from another lineage stops no replica", async () => {
  await boot(3);
  const holder = world.node(3);
  await declare(pinnedTo(holder));
  const before = runningPromises();
  const { deployment, voters } = defined(agent().cohorts()[0]?.state, "the cohort");
  const cohort = { group: `${deployment}.2.00000000`, deployment, epoch: 2, term: 1, voters };
  const request = { cohort, acked: [], unknown: before };
  await world.settle(agent().peers.call(holder.id, methods.acknowledge, request, 1_000), 2_000);
  await expectMergedWith(before);
});

test("an adopted replica gets the winning lineage's config file", async () => {
  const blocked = await boot(3);
  const holder = world.node(3);
  const files = [{ path: "/conf", from: "conf", reload: "none" }];
  const specWith = (content: string): DeploymentSpec => ({
    ...checked({ name: "web", image: "web", configs: { conf: { content } }, files }, "default"),
    place: { on: [`node=${holder.name}`] },
  });
  const contents = () => holder.machine.all().map(({ spec }) => spec.files?.[0]?.content);
  await cutOff(holder);
  await declare(specWith("loser"), holder);
  await declare(specWith("winner"));
  const before = runningPromises();
  blocked.add(holder);
  await heal();
  expect(contents()).toEqual(["loser"]);
  // The leader's inquiry then arrives during a commit, so the transfer of the promise has to wait.
  holder.syncMs = [50, 50];
  blocked.clear();
  await expectMergedWith(before);
  expect(contents()).toEqual(["winner"]);
});

test("recovery from the directory adopts an everywhere replica whose slot was added later", async () => {
  await boot(3);
  await declare({ ...web, place: { everywhere: true } });
  const added = world.addNode();
  await world.startAgent(added);
  await world.run(3_000);
  for (const node of world.nodes) if (node !== added) world.powerOff(node);
  const before = runningPromises();
  expect(lineageCount()).toBe(0);
  expect(await world.until(() => lineageCount() === 1, 20_000)).toBe(true);
  expect(loggedPromises()).toEqual(before);
  await expectMergedWith(before);
});

test.each([0, 2_000])(
  "a winning lineage without ready replicas withdraws no route if the merge takes %d ms",
  async (delayMs) => {
    const blocked = await boot(2);
    await resultOf(agent().fleet.availabilities.set("n2", "cordoned"));
    await deploy("web", 2, { ports: ["8080:80"] });
    await resultOf(agent().fleet.availabilities.set("n2", "open"));
    await world.run(2_000);
    const voter = defined(
      world.live.find((node) => agentOf(node).cohorts()[0]?.isLeader),
      "the voter",
    );
    world.powerOff(voter);
    await world.run(20_000);
    const before = runningPromises();
    const routes = watchRoutes(world);
    routes.except = voter;
    // The voter leads again before it reaches the other node, and its own containers do not start yet.
    for (const node of world.live) {
      world.net.cut(voter.id, node.id);
      blocked.add(node);
    }
    world.runtimeFailures = 1;
    await world.startAgent(voter);
    expect(await world.until(() => agentOf(voter).cohorts()[0]?.isCurrentLeader === true, 30_000)).toBe(true);
    world.net.healAll();
    expect(await world.until(() => agentOf(voter).cohorts()[0]?.state?.epoch === 3, 30_000)).toBe(true);
    await world.run(delayMs);
    blocked.clear();
    await world.until(() => lineageCount() === 1, 20_000);
    world.runtimeFailures = 0;
    await world.run(15_000);
    expect([lineageCount(), [...routes.failures], runningPromises()]).toEqual([1, [], before]);
  },
);
