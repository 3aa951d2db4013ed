/** Restores of replicated volumes whose replica does not run. */
import { expect, test } from "bun:test";
import { waitingProgram } from "../../src/adapters/runtimes/memory-machine.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { isLong } from "../../test/rounds.ts";
import { layouts, RestoredFleet } from "./restore-harness.ts";

const done = { stage: "done" };
const specs = layouts.replicated;
const [spec] = specs;

async function stop({ fleet }: RestoredFleet, all: readonly DeploymentSpec[] = specs) {
  const { primary, secondary } = fleet;
  for (const one of all.toReversed()) await fleet.declare({ ...one, replicas: 0 });
  await fleet.world.run(5_000);
  return { primary, secondary };
}

test.each(["replicated", "shared replicated"] as const)(
  "a stopped %s volume is restored twice, stays stopped, and starts with the data on both copies",
  async (kind) => {
    await using rig = await RestoredFleet.start(layouts[kind]);
    const { fleet } = rig;
    const { secondary } = await stop(rig, layouts[kind]);
    expect(await rig.restore("v2", secondary)).toMatchObject(done);
    expect(await rig.restore("v3", secondary)).toMatchObject(done);
    await fleet.world.run(5_000);
    expect([fleet.world.running(), rig.saved()]).toEqual([[], ["v1", "v2"]]);
    for (const one of layouts[kind]) await fleet.declare(one);
    expect(await rig.serves(layouts[kind])).toBe("v3");
    expect(await fleet.failOver()).toEqual(["v3"]);
    const copies = fleet.world.nodes.flatMap(({ disks }) => [...disks.copies.values()]);
    expect(copies.filter(({ setAsideMs, expires }) => setAsideMs !== undefined && !expires)).toEqual([]);
  },
);

test.each(["kept", "lost"])(
  "the other copy never starts with the old data while the restored one is down (the log is %s)",
  async (log) => {
    await using rig = await RestoredFleet.start(specs);
    const { fleet } = rig;
    const { primary } = await stop(rig);
    expect(await rig.restore("v2", primary)).toMatchObject(done);
    if (log === "lost") await fleet.delete();
    fleet.world.powerOff(primary);
    await fleet.world.run(10_000);
    await fleet.declare(spec);
    await fleet.world.run(20_000);
    expect(fleet.replica).toBeUndefined();
    await fleet.world.startAgent(primary);
    expect(await rig.serves(specs)).toBe("v2");
  },
);

test("a stopped volume is restored and starts while its former primary is down", async () => {
  await using rig = await RestoredFleet.start(specs);
  const { fleet } = rig;
  const { primary, secondary } = await stop(rig);
  fleet.world.powerOff(primary);
  await fleet.world.run(15_000);
  expect(await rig.restore("v2", secondary)).toMatchObject(done);
  await fleet.declare(spec);
  expect(await rig.serves(specs)).toBe("v2");
  await fleet.world.startAgent(primary);
  await fleet.world.run(5_000);
  expect(await fleet.failOver()).toEqual(["v2"]);
});

test.each(["replicated", "shared replicated"] as const)(
  "a %s volume that was deleted and declared again without a replica is restored",
  async (kind) => {
    await using rig = await RestoredFleet.start(layouts[kind]);
    const { fleet } = rig;
    const { primary } = fleet;
    for (const one of layouts[kind].toReversed())
      await fleet.request((agent, options) => agent.deployments.delete(one, options));
    await fleet.world.run(15_000);
    for (const one of layouts[kind]) await fleet.declare({ ...one, replicas: 0 });
    await fleet.world.run(3_000);
    expect(await rig.restore("v2", primary)).toMatchObject(done);
    for (const one of layouts[kind]) await fleet.declare(one);
    expect([await rig.serves(layouts[kind]), rig.saved()]).toEqual(["v2", ["v1"]]);
    expect(await fleet.failOver()).toEqual(["v2"]);
  },
);

test("a stopped volume that its first start has yet to import is restored", async () => {
  await using rig = await RestoredFleet.start(layouts.plain);
  const { primary } = rig.fleet;
  await rig.fleet.declare({ ...spec, replicas: 0 });
  await rig.fleet.world.run(5_000);
  expect(await rig.restore("v2", primary)).toMatchObject(done);
  await rig.fleet.declare(spec);
  expect([await rig.serves(specs), rig.saved()]).toEqual(["v2", ["v1"]]);
});

test("the volume of a replica that has ended on its bad data is restored", async () => {
  const once = { ...spec, template: { ...spec.template, restart: "never" } } as const;
  await using rig = await RestoredFleet.start([once]);
  const { fleet } = rig;
  const { primary } = fleet;
  for (const container of primary.machine.all()) primary.machine.end(container.spec.id, 1);
  await fleet.until("the unmount", () => primary.disks.mounts.size === 0);
  expect(await rig.restore("v2", primary)).toMatchObject(done);
  await fleet.request((agent, options) => agent.deployments.restart(spec, options));
  expect(await rig.serves([once])).toBe("v2");
});

test("a restore right after a stop waits until the replica has unmounted", async () => {
  const programOf = () => ({ ...waitingProgram, ignoresSignals: true });
  await using rig = await RestoredFleet.start(specs, { programOf });
  const { primary } = rig.fleet;
  await rig.fleet.declare({ ...spec, replicas: 0 });
  expect(await rig.restore("v2", primary)).toMatchObject(done);
  await rig.fleet.declare(spec);
  expect([await rig.serves(specs), rig.saved()]).toEqual(["v2", ["v1"]]);
});

test("a start during the restore of a stopped volume waits for the restored data", async () => {
  await using rig = await RestoredFleet.start(specs);
  const { primary } = await stop(rig);
  const begun = await rig.reach(await rig.begin("v2", primary, 100_000), "staging");
  await rig.fleet.declare(spec);
  expect(await rig.reach(begun)).toMatchObject(done);
  expect(await rig.serves(specs)).toBe("v2");
});

test.each(isLong ? ["staging", "swapping", "saving"] : ["saving"])(
  "a power loss while %s leaves a stopped volume that a second restore accepts",
  async (stage) => {
    await using rig = await RestoredFleet.start(specs);
    const { fleet } = rig;
    const { primary } = await stop(rig);
    await rig.reach(await rig.begin("v2", primary), stage);
    fleet.world.powerOff(primary);
    await fleet.world.startAgent(primary);
    await fleet.world.run(10_000);
    expect(await rig.restore("v3", primary)).toMatchObject(done);
    await fleet.declare(spec);
    expect([await rig.serves(specs), rig.saved().includes("v1")]).toEqual(["v3", true]);
  },
);

test("a restore that does not fit the stopped volume leaves both copies current", async () => {
  await using rig = await RestoredFleet.start(specs);
  const { primary } = await stop(rig);
  const { mounts } = primary.disks;
  const add = mounts.set.bind(mounts);
  mounts.set = (id, mount) => add(id, Object.assign(mount, { freeInodes: 0 }));
  expect((await rig.restore("v2", primary)).problem?.message).toContain("lacks the inodes");
  await rig.fleet.hasCurrent(2, 0);
});
