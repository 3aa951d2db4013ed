import { expect, test } from "bun:test";
import { heldOn } from "../../src/client/waiting/drained.ts";
import { assert, defined } from "../../src/model/assert.ts";
import { isOver } from "../../src/model/storage/volume-move.ts";
import type { ContainerRuntime } from "../../src/ports/container-runtime.ts";
import type { SimulatedNode } from "../world/world.ts";
import { ask, copiesOf, rolesOf, settlesOn } from "./copy-commands.ts";
import { data, key, OneVolume, plainSpec, replicatedSpec } from "./one-volume.ts";

async function drain(fleet: OneVolume, { id, name }: SimulatedNode): Promise<readonly unknown[]> {
  await fleet.request((agent) => agent.fleet.availabilities.set(name, "draining"));
  const held = async () => heldOn(id, [defined(await fleet.view(), "the view")], []);
  await fleet.until("the drain", async () => (await held()).going.length === 0);
  return (await held()).staying;
}

async function move(fleet: OneVolume, to?: SimulatedNode): Promise<string | undefined> {
  const begun = await ask(fleet, (agent) => agent.moves.begin({ ...key, ...(to && { to: to.name }) }, {}));
  if (!begun.ok) return begun.error.message;
  const progress = async () =>
    (await ask(fleet, (agent) => agent.moves.list())).moves.find(({ id }) => id === begun.value.id);
  await fleet.until("the move", async () => isOver(defined(await progress(), "the move")));
  return (await progress())?.stage;
}

const scale = (fleet: OneVolume, replicas: number): Promise<void> =>
  fleet.request((agent, options) => agent.deployments.scale(key, replicas, options));

test("one machine runs with one copy and says so, and its log is quiet until a second machine joins", async () => {
  await using fleet = await OneVolume.start(replicatedSpec(), { nodes: 1 });
  const { world, primary } = fleet;
  await world.run(15_000);
  expect(await copiesOf(fleet)).toMatchObject({
    stopsWithout: ["n1"],
    problem: expect.stringContaining("add a machine"),
  });
  const before = (await fleet.view())?.freshness;
  await world.run(130_000);
  expect((await fleet.view())?.freshness).toEqual(before);
  const added = world.addNode();
  await world.startAgent(added);
  await settlesOn(fleet, [primary, added], 10_000);
  expect((await copiesOf(fleet)).problem).toBeUndefined();
});

test("the secondary is in another zone and keeps the image, and an idle pair writes no log entries", async () => {
  const zones = ["a", "a", "a", "b"];
  await using fleet = await OneVolume.start(replicatedSpec(), { nodes: 4, zones });
  const [primary, secondary] = rolesOf(fleet);
  expect(zones[secondary.index]).not.toBe(zones[primary.index]);
  await fleet.world.run(15_000);
  const before = (await fleet.view())?.freshness;
  await fleet.world.run(130_000);
  expect((await fleet.view())?.freshness).toEqual(before);
  expect((await copiesOf(fleet)).stopsWithout).toEqual([]);
  const { images } = defined(secondary.agent, "an agent");
  await fleet.world.settle(images.prune({ all: true }), 5_000);
  expect(await fleet.world.settle(images.list(), 5_000)).toHaveLength(1);
});

test("a failover takes no longer than that of an exclusive deployment with no volume", async () => {
  const times: number[] = [];
  for (const spec of [
    replicatedSpec(),
    { ...plainSpec([{ ...data, cache: true }]), guarantee: "exclusive" as const },
  ]) {
    await using fleet = await OneVolume.start(spec);
    await fleet.world.run(20_000 - (fleet.world.clock.now() % 10_000));
    const { node, promise } = defined(fleet.replica, "the replica");
    fleet.world.powerOff(node);
    times.push(await fleet.replaced(promise));
  }
  const [replicated = 0, plain = 0] = times;
  expect(replicated).toBeLessThan(plain + 1_000);
});

test("a third machine gets the copy after five minutes, once it has the space", async () => {
  await using fleet = await OneVolume.start();
  const [primary, secondary, third] = rolesOf(fleet);
  third.disks.capacityBytes = 1024 ** 3;
  fleet.world.powerOff(secondary);
  await fleet.world.run(280_000);
  expect(await copiesOf(fleet)).not.toHaveProperty("lacksNode");
  expect((await copiesOf(fleet)).stopsWithout).toEqual([primary.name, third.name].toSorted());
  await fleet.shows(`${third.name}: not enough disk space`);
  third.disks.capacityBytes = 1024 ** 4;
  await settlesOn(fleet, [primary, third]);
});

test("a drain moves the primary, and then the second copy", async () => {
  await using fleet = await OneVolume.start();
  const [primary, secondary, third] = rolesOf(fleet);
  expect(await drain(fleet, primary)).toEqual([]);
  await settlesOn(fleet, [secondary, third], 1_000);
  const { promise } = defined(fleet.replica, "the replica");
  await fleet.request((agent) => agent.fleet.availabilities.set(primary.name, "open"));
  await fleet.world.run(2_000);
  expect(await drain(fleet, third)).toEqual([]);
  await settlesOn(fleet, [secondary, primary], 1_000);
  expect([fleet.replica?.promise, fleet.files()]).toEqual([promise, ["first"]]);
});

test("with two machines, a drained machine keeps the second copy, and may then go down", async () => {
  await using fleet = await OneVolume.start(replicatedSpec(), { nodes: 2 });
  const [primary, secondary] = rolesOf(fleet);
  expect(await drain(fleet, primary)).toMatchObject([
    { reason: expect.stringContaining("second copy there") },
  ]);
  await settlesOn(fleet, [secondary, primary]);
  await fleet.world.run(5_000);
  expect((await copiesOf(fleet)).problem).not.toContain("could not take over");
  fleet.world.powerOff(primary);
  await fleet.write("second");
});

test("a drain does not move the replica to a cordoned secondary", async () => {
  await using fleet = await OneVolume.start();
  const [primary, secondary, third] = rolesOf(fleet);
  await fleet.request((agent) => agent.fleet.availabilities.set(secondary.name, "cordoned"));
  await fleet.world.run(2_000);
  await drain(fleet, primary);
  await settlesOn(fleet, [third, primary]);
});

test("a taint moves the replica and its copy off a machine", async () => {
  await using fleet = await OneVolume.start();
  const [primary, secondary, third] = rolesOf(fleet);
  await fleet.request((agent) =>
    agent.fleet.labelsAndTaints.change(primary.name, { labels: {}, taints: { gpu: true } }),
  );
  await settlesOn(fleet, [secondary, third]);
});

test("a move swaps the roles, and makes a third machine the secondary first", async () => {
  await using fleet = await OneVolume.start();
  const [primary, secondary, third] = rolesOf(fleet);
  expect(await move(fleet)).toBe("moved");
  await settlesOn(fleet, [secondary, primary]);
  third.disks.missing = "socat is not installed";
  expect(await move(fleet, third)).toContain("socat is not installed");
  third.disks.missing = undefined;
  expect(await move(fleet, third)).toBe("moved");
  await settlesOn(fleet, [third, secondary]);
  await scale(fleet, 0);
  await fleet.world.run(5_000);
  expect(await move(fleet, primary)).toContain("only a running replica can make a new copy");
  expect(await move(fleet)).toBe("moved");
  await scale(fleet, 1);
  await settlesOn(fleet, [secondary, third]);
  expect(fleet.files()).toEqual(["first"]);
});

test("a cancelled move leaves the replica running", async () => {
  await using fleet = await OneVolume.start();
  const [primary, , third] = rolesOf(fleet);
  const { promise } = defined(fleet.replica, "the replica");
  const begun = await ask(fleet, (agent) => agent.moves.begin({ ...key, to: third.name }, {}));
  assert(begun.ok, "the move begins");
  expect(await ask(fleet, (agent) => agent.moves.cancel(begun.value, {}))).toMatchObject({
    value: { stage: "given-up" },
  });
  await settlesOn(fleet, [primary, third]);
  await fleet.world.run(5_000);
  expect(fleet.replica?.promise).toBe(promise);
});

test("with two machines the vote follows the primary, so the secondary may fail", async () => {
  await using fleet = await OneVolume.start(replicatedSpec(), { nodes: 2 });
  const [primary, secondary] = rolesOf(fleet);
  await move(fleet);
  await settlesOn(fleet, [secondary, primary]);
  const { promise } = defined(fleet.replica, "the replica");
  await fleet.world.run(5_000);
  expect((await copiesOf(fleet)).stopsWithout).toEqual([secondary.name]);
  fleet.world.powerOff(primary);
  await fleet.write("second");
  await fleet.world.run(30_000);
  expect(fleet.replica?.promise).toBe(promise);
});

test("a machine does not leave with the only current copy", async () => {
  await using fleet = await OneVolume.start();
  const { world } = fleet;
  const [primary, secondary, third] = rolesOf(fleet);
  third.disks.missing = "socat is not installed";
  world.powerOff(secondary);
  await fleet.write("second");
  const leave = () =>
    world.settle(
      defined(primary.agent, "an agent")
        .fleet.down({ keep: false, force: false })
        .then(() => "left", String),
      60_000,
    );
  expect(await leave()).toContain("no other running machine is known to have a current copy");
  expect((await fleet.view())?.voters).toHaveLength(3);
  await world.startAgent(secondary);
  await settlesOn(fleet, [primary, secondary]);
  expect(await leave()).toBe("left");
  world.powerOff(primary);
  await settlesOn(fleet, [secondary]);
  expect(fleet.files()).toEqual(["first", "second"]);
});

test("a rolling update of two replicas ends with two current copies each, also after scaling", async () => {
  const spec = replicatedSpec([{ ...data, perReplica: true }]);
  await using fleet = await OneVolume.start({ ...spec, replicas: 2 });
  await fleet.request((agent, options) => agent.deployments.restart(key, options));
  await fleet.shows('"status":"done"');
  await scale(fleet, 1);
  await fleet.world.run(5_000);
  await scale(fleet, 2);
  await fleet.world.run(15_000);
  const copies = [{ state: "current" }, { state: "current" }];
  expect(await fleet.view()).toMatchObject({ running: 2, copies: [{ copies }, { copies }] });
});

test("copies are not added while the replica's machine cannot keep them", async () => {
  await using fleet = await OneVolume.start(plainSpec());
  const { node, promise } = defined(fleet.replica, "the replica");
  node.disks.missing = "socat is not installed";
  await fleet.declare(replicatedSpec());
  await fleet.shows("socat is not installed");
  await fleet.declare(plainSpec());
  await fleet.world.run(15_000);
  expect(fleet.replica?.promise).toBe(promise);
});

test("removing copies exports the other copy if the primary's is missing", async () => {
  await using fleet = await OneVolume.start();
  const [primary, secondary] = rolesOf(fleet);
  await scale(fleet, 0);
  await fleet.world.run(5_000);
  primary.disks.copies.clear();
  await fleet.apply(plainSpec());
  expect([fleet.primary.name, fleet.files()]).toEqual([secondary.name, ["first"]]);
});

test("a former primary's port counts against it only until its old replica is removed", async () => {
  const spec = replicatedSpec();
  const ports = [{ container: 143, published: 143, protocol: "tcp", direct: true } as const];
  const containers = spec.template.containers.map((container) => ({ ...container, ports }));
  const removal = Promise.withResolvers<void>();
  const runtime = (inner: ContainerRuntime): ContainerRuntime => {
    const remove = inner.remove.bind(inner);
    return Object.assign(inner, { remove: (id: string) => removal.promise.then(() => remove(id)) });
  };
  await using fleet = await OneVolume.start(
    { ...spec, template: { ...spec.template, containers } },
    { doubles: { runtime } },
  );
  const [primary, secondary] = rolesOf(fleet);
  const { promise } = defined(fleet.replica, "the replica");
  fleet.world.powerOff(primary);
  await fleet.replaced(promise);
  await fleet.world.run(10_000);
  await fleet.world.startAgent(primary);
  await fleet.shows("could not take over: port 143/tcp");
  removal.resolve();
  await settlesOn(fleet, [secondary, primary]);
  await fleet.world.run(5_000);
  const { problem, stopsWithout } = await copiesOf(fleet);
  expect([problem, stopsWithout]).toEqual([undefined, []]);
});
