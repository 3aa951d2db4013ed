/**
 * Access grants and revocations in simulated fleets. Despite partitions, node failures and rolled-back disks,
 * all nodes converge and no revoked grant returns.
 */
import { afterEach, expect, test } from "bun:test";
import { membershipDefaults } from "../../src/core/membership/options.ts";
import {
  formatPermission,
  type AccessChange,
  type GrantRequest,
} from "../../src/model/permissions/access.ts";
import { defined } from "../../src/model/assert.ts";
import { roles, type Caller } from "../../src/model/permissions/caller.ts";
import { caughtUpWithinMs } from "../../src/node/fleet/directory/fleet-record.ts";
import { Access } from "../../src/node/fleet/trust/access.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { seeds } from "../../test/rounds.ts";
import { lanLink, World, type SimulatedNode } from "../world/world.ts";

let world: World;
afterEach(async () => {
  await world.close();
  expect(world.failures).toEqual([]);
});

async function fleet(nodes: number, seed = 1): Promise<void> {
  world = new World({ seed, nodes, link: lanLink, runtimeFailures: 0, log: logDefaults });
  await world.boot();
}

const ann: Caller = { name: "ann", role: "editor", namespaces: ["blog", "shop"] };
const accessAt = ({ agent }: SimulatedNode) => defined(agent, "an agent").access;
const tryToAdd = (node: SimulatedNode, wanted: GrantRequest) =>
  world.settle(accessAt(node).add(wanted, { by: "root" }), 10_000);
const tryToRemove = (node: SimulatedNode, name: string) => world.settle(accessAt(node).remove(name), 10_000);

function done(outcome: Awaited<ReturnType<typeof tryToAdd>>): AccessChange {
  if (outcome?.ok !== true) throw new Error(`refused: ${JSON.stringify(outcome)}`);
  return outcome.value;
}

const add = async (node: SimulatedNode, wanted: GrantRequest) => done(await tryToAdd(node, wanted));
const remove = async (node: SimulatedNode, name: string) => done(await tryToRemove(node, name));

const wordsAt = (node: SimulatedNode): string =>
  accessAt(node)
    .current()
    .map((grant) => `${grant.name} has ${formatPermission(grant)}`)
    .join("; ");
/**
 * Returns the distinct sets of grants on the nodes, as text. The result has one element if all nodes agree.
 */
const inForce = (nodes = world.live): readonly string[] => [...new Set(nodes.map(wordsAt))];

function cutOff(side: readonly SimulatedNode[]): void {
  for (const one of side)
    for (const other of world.nodes) if (!side.includes(other)) world.net.cut(one.host, other.host);
}

async function heal(): Promise<void> {
  world.net.healAll();
  const isComplete = ({ agent }: SimulatedNode): boolean =>
    agent?.fleet.nodes().filter(({ status }) => status === "alive").length === world.live.length;
  expect(await world.until(() => world.live.every(isComplete), 60_000, 100)).toBe(true);
  await world.run(caughtUpWithinMs);
}

test("a change is in effect on all nodes when it is acknowledged, and survives a fleet-wide power loss", async () => {
  await fleet(7);
  expect(await add(world.node(2), ann)).toMatchObject({ changed: true, unreachable: [] });
  expect(inForce()).toEqual(["ann has the editor role in blog, shop"]);
  await add(world.node(3), { name: "bob", role: "viewer" });
  expect(await remove(world.node(7), "ann")).toMatchObject({ changed: true, unreachable: [] });
  expect(inForce()).toEqual(["bob has the viewer role in all namespaces"]);
  for (const node of world.nodes) world.powerOff(node);
  await world.startAgent(world.node(5));
  await world.run(15_000);
  expect(inForce()).toEqual(["bob has the viewer role in all namespaces"]);
});

test("an offline node is reported, allows nothing until it has synced, and then honours the revocation", async () => {
  await fleet(3);
  const away = world.node(3);
  await add(world.node(1), ann);
  await add(world.node(1), { name: "bob", role: "viewer" });
  const old = away.disk.image();
  world.powerOff(away);
  expect((await remove(world.node(1), "ann")).unreachable).toEqual(["n3"]);
  for (const attempt of ["its own disk", "an older one"]) {
    const seen = new Set<string>();
    world.afterEvent = () => void (away.agent && seen.add(wordsAt(away)));
    await world.startAgent(away);
    await world.run(2_000);
    expect([...seen], attempt).toEqual(["", "bob has the viewer role in all namespaces"]);
    world.powerOff(away);
    away.disk.restore(old);
  }
});

test("a dead node is still reported as unreachable after it is dropped from the member list, unless it left", async () => {
  await fleet(3);
  await add(world.node(1), ann);
  world.leave(world.node(2));
  await world.run(5_000);
  world.powerOff(world.node(3));
  await world.run(membershipDefaults.forgetAfterMs + 60_000);
  expect(world.node(1).agent?.fleet.nodes()).toHaveLength(1);
  expect((await remove(world.node(1), "ann")).unreachable).toEqual(["n3"]);
});

test("a revocation wins over concurrent changes across a partition, regardless of clock skew", async () => {
  await fleet(3);
  const [here, there] = [world.node(1), world.node(3)];
  there.skewMs = 60_000;
  await add(here, ann);
  await add(here, { name: "cy", role: "operator" });
  cutOff([there]);
  await remove(here, "ann");
  expect(await remove(here, "bob")).toMatchObject({ changed: false, unreachable: ["n3"] });
  await add(here, { name: "cy", role: "editor", namespaces: ["shop"] });
  await remove(there, "ann");
  await add(there, { name: "ann", role: "operator" });
  await add(there, { name: "bob", role: "operator" });
  await add(there, { name: "cy", role: "viewer" });
  await heal();
  expect(inForce()).toEqual(["cy has the viewer role in shop"]);
  await add(there, ann);
  expect(inForce()).toEqual(["ann has the editor role in blog, shop; cy has the viewer role in shop"]);
});

test("a deployer's grant waits until no node has protocol 6, counts as an editor's, and merges to the lower role", async () => {
  await fleet(3);
  const [here, there] = [world.node(1), world.node(3)];
  const restartWith = async (protocolVersions: readonly [number, number]): Promise<void> => {
    world.killAgent(there);
    await world.startAgent(Object.assign(there, { protocolVersions }));
    await world.run(caughtUpWithinMs);
  };
  const ci: Caller = { name: "ci", role: "deployer", namespaces: ["shop"] };
  await restartWith([6, 6]);
  expect(await tryToAdd(here, ci)).toMatchObject({ error: { code: "unsupported" } });
  await restartWith([6, 7]);
  await add(here, ci);
  const access = accessAt(there);
  expect(access instanceof Access && ["shop", "blog"].map((one) => access.hasEditor(one))).toEqual([
    true,
    false,
  ]);
  cutOff([there]);
  await add(here, { ...ci, role: "editor" });
  await add(there, { ...ci, namespaces: ["blog", "shop"] });
  await add(here, { ...ci, name: "cy" });
  await add(there, { name: "cy", role: "viewer" });
  await heal();
  expect(inForce()).toEqual(["ci has the deployer role in shop; cy has the viewer role in shop"]);
});

test("restoring a backup does not restore access that was revoked before or after the backup", async () => {
  await fleet(2);
  const [lost, sleeper] = [world.node(1), world.node(2)];
  for (const name of ["ann", "bob", "cy"]) await add(lost, { name, role: "viewer" });
  world.powerOff(sleeper);
  await remove(lost, "ann");
  const saved = { access: accessAt(lost).current(), takenBack: accessAt(lost).revokedNames() };
  world.destroy(lost);
  const fresh = Object.assign(world.addNode(), { isApart: true } as const);
  await world.startAgent(fresh);
  await world.settle(accessAt(fresh).restore(saved), 5_000);
  await world.startAgent(sleeper);
  await world.run(15_000);
  await remove(sleeper, "bob");
  await world.settle(defined(fresh.agent, "an agent").fleet.addFormerAddresses([sleeper.address]), 5_000);
  await heal();
  expect(inForce()).toEqual(["cy has the viewer role in all namespaces"]);
});

test.each(seeds(2, 40))(
  "seed %d: all nodes converge after changes during partitions, node failures and disk rollbacks",
  async (seed) => {
    await fleet([8, 3, 12, 6][(seed - 1) % 4] ?? 8, seed);
    const { rng } = world;
    const any = <T>(all: readonly T[]): T => defined(all[rng.int(all.length)], "one of them");
    const names = ["ann", "bob", "cy"];
    // This node's disk is never rolled back, so it keeps the changes that it acknowledged.
    const steady = world.node(1);
    const disks = new Map(world.nodes.map((node) => [node, node.disk.image()]));
    for (const name of ["gone", "kept"]) await add(any(world.live), { name, role: "viewer" });
    const steps = [
      () => tryToAdd(any(world.live), { name: any(names), role: any(roles) }),
      () =>
        tryToAdd(any(world.live), { name: any(names), role: "editor", namespaces: [any(["blog", "shop"])] }),
      () => tryToRemove(any(world.live), any(names)),
      () => cutOff(world.nodes.filter(() => rng.next() < 0.4)),
      () => world.net.healAll(),
      async () => {
        const node = any(world.nodes.slice(1));
        if (node.agent === undefined) return world.startAgent(node);
        world.powerOff(node);
        if (rng.next() < 0.5) node.disk.restore(defined(disks.get(node), "a disk"));
        else disks.set(node, node.disk.image());
      },
    ];
    for (let step = 0; step < 30; step++) {
      await any(steps)();
      if (step === 15) {
        await tryToAdd(any(world.live), { name: "gone", role: "operator" });
        // The revocation either replaces the grant or is concurrent with it, and wins in both cases.
        await remove(steady, "gone");
      }
      await world.run(rng.int(2_000));
    }
    for (const node of world.nodes) if (node.agent === undefined) await world.startAgent(node);
    await heal();
    const [words = "", ...others] = inForce();
    expect(others).toEqual([]);
    expect(words).toContain("kept has the viewer role");
    expect(words).not.toContain("gone");
  },
);

test("a concurrent change across a partition does not restore a replaced or revoked token", async () => {
  await fleet(3);
  const [here, there] = [world.node(1), world.node(3)];
  const editor = (name: string): GrantRequest => ({ name, role: "editor" });
  for (const name of ["replaced", "removed", "stays"]) await add(here, { ...editor(name), token: true });
  cutOff([there]);
  await add(here, { ...editor("replaced"), token: true });
  await remove(here, "removed");
  await add(here, { ...editor("stays"), ttlMs: 3_600_000 });
  await add(here, { ...editor("both"), token: true });
  for (const name of ["replaced", "removed", "stays", "both"]) await add(there, { name, role: "viewer" });
  await heal();
  expect(inForce()).toEqual(["stays has the viewer role in all namespaces"]);
  expect(accessAt(there).current()[0]?.token?.expiresMs).toBeNumber();
});
