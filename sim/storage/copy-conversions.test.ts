import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import type { ReplicatedDisks } from "../../src/ports/replicated-disks.ts";
import { isLong } from "../../test/rounds.ts";
import type { SimulatedNode } from "../world/world.ts";
import { copyKindsOn, dateByLastWrite } from "./copy-commands.ts";
import { data, key, OneVolume, plainSpec, replicatedSpec } from "./one-volume.ts";

const sharedSpec = plainSpec([{ ...data, shared: true }]);
const plainSpecs = [
  ["own", plainSpec()],
  ["shared", sharedSpec],
] as const;

test.each(plainSpecs)("data survives adding, removing and adding copies (%s volume)", async (_, plain) => {
  await using fleet = await OneVolume.start(plain);
  const { primary, world } = fleet;
  await fleet.apply(replicatedSpec());
  expect([await primary.volumes.list(), primary.volumes.old.size]).toEqual([[], 1]);
  await fleet.write("second");
  const { secondary } = fleet;
  await world.run(15_000);
  await fleet.apply(plain);
  await fleet.write("third");
  await world.run(15_000);
  expect(copyKindsOn(secondary)).toEqual(["expiring"]);
  await fleet.apply(replicatedSpec());
  expect(await fleet.failOver()).toEqual(["first", "second", "third"]);
});

test("a shared volume is not replicated while another deployment mounts it", async () => {
  await using fleet = await OneVolume.start(sharedSpec);
  const other = { ...sharedSpec, name: "other", replicas: 0 };
  await fleet.declare(other);
  await fleet.declare(replicatedSpec());
  await fleet.shows("while default/other mounts it");
  await fleet.request((agent, options) => agent.deployments.delete(other, options));
  await fleet.replaced(undefined);
  expect(await fleet.failOver()).toEqual(["first"]);
});

test("a renamed volume starts empty, and its earlier data outlasts a failover and an export", async () => {
  await using fleet = await OneVolume.start();
  const renamed = [{ ...data, volume: "other" }];
  await fleet.apply(replicatedSpec(renamed));
  await fleet.write("second");
  await fleet.world.run(15_000);
  expect(await fleet.failOver()).toEqual(["second"]);
  await fleet.apply(plainSpec(renamed));
  await fleet.world.run(15_000);
  await fleet.apply(plainSpec());
  expect(fleet.files()).toEqual(["first"]);
});

test("a replica waits when an added volume has plain data", async () => {
  await using fleet = await OneVolume.start(plainSpec());
  await fleet.apply(replicatedSpec([{ ...data, volume: "other" }]));
  await fleet.world.run(15_000);
  await fleet.declare(replicatedSpec());
  await fleet.shows("that is not replicated");
});

/** Deletes the deployment after a write that only the primary has. The secondary's clock makes it look newer. */
async function deletedWithOutdatedCopy() {
  const fleet = await OneVolume.start(replicatedSpec(), { nodes: 4 });
  const { primary, secondary, world } = fleet;
  secondary.skewMs = 3_600_000;
  await fleet.write("first");
  await world.run(12_000);
  world.powerOff(secondary);
  dateByLastWrite(secondary);
  await fleet.write("second");
  await fleet.delete();
  secondary.skewMs = 0;
  await world.startAgent(secondary);
  await world.run(5_000);
  return Object.assign(fleet, { latest: primary });
}

test.each([
  ["with", replicatedSpec()],
  ["without", plainSpec()],
])("a deployment that is created again %s copies goes to the latest copy", async (_, spec) => {
  await using fleet = await deletedWithOutdatedCopy();
  await fleet.apply(spec);
  expect(fleet.files()).toEqual(["first", "second"]);
});

test("an outdated copy is adopted only after a user abandons the latest, which is then kept", async () => {
  await using fleet = await deletedWithOutdatedCopy();
  const { latest, world } = fleet;
  world.powerOff(latest);
  await world.run(15_000);
  await fleet.declare(replicatedSpec());
  await fleet.shows(`${latest.name} may have later data`);
  await fleet.request((agent, options) => agent.deployments.forgetData(key, latest.name, options));
  await fleet.replaced(undefined);
  expect(fleet.files()).toEqual(["first"]);
  await world.startAgent(latest);
  await world.run(70_000);
  expect([...latest.disks.copies.values()].map(({ image }) => image.read("data/second"))).toContain("x");
});

test("a copy that missed the removal of copies is never adopted", async () => {
  await using fleet = await OneVolume.start(replicatedSpec(), { nodes: 4 });
  const { secondary, world } = fleet;
  secondary.skewMs = 3_600_000;
  await world.run(12_000);
  world.powerOff(secondary);
  dateByLastWrite(secondary);
  await fleet.apply(plainSpec());
  await fleet.write("second");
  await fleet.delete();
  secondary.skewMs = 0;
  await world.startAgent(secondary);
  await world.run(5_000);
  await fleet.apply(replicatedSpec());
  await fleet.hasCurrent(2);
  expect(await fleet.failOver()).toEqual(["first", "second"]);
});

const changes = new Set<unknown>(["create", "writeMetadata", "extract", "setAside", "mount", "unmount"]);
const conversions = plainSpecs.flatMap(([kind, plain]) => [
  [`importing a volume (${kind})`, plain, replicatedSpec()] as const,
  [`exporting a volume (${kind})`, replicatedSpec(), plain] as const,
]);

test.each(conversions)("a power cut at any step of %s loses nothing", async (_, from, to) => {
  for (let step = 0; step < 16; step += isLong ? 1 : 5) {
    let cut: ((node: SimulatedNode) => void) | undefined;
    const disks = (inner: ReplicatedDisks, node: SimulatedNode): ReplicatedDisks =>
      new Proxy(inner, {
        get: (target, name) => {
          const method = (Reflect.get(target, name) as (...args: unknown[]) => Promise<unknown>).bind(target);
          if (!changes.has(name)) return method;
          return async (...args: unknown[]) => {
            const { life } = node;
            cut?.(node);
            const result = await method(...args);
            cut?.(node);
            return life.within(Promise.resolve(result));
          };
        },
      });
    await using fleet = await OneVolume.start(from, { seed: step, doubles: { disks } });
    const { world } = fleet;
    const { node: primary, promise } = defined(fleet.replica, "the replica");
    let seen = 0;
    cut = (node) => void (node === primary && seen++ === step && world.powerOff(node));
    await fleet.declare(to);
    if (await world.until(() => !primary.isPowered, 5_000)) await world.startAgent(primary);
    cut = undefined;
    await fleet.replaced(promise);
    expect([step, fleet.files()]).toEqual([step, ["first"]]);
  }
});

test("removing copies takes the data from the secondary if the primary's copy is missing", async () => {
  await using fleet = await OneVolume.start();
  const { primary } = fleet;
  await fleet.declare({ ...replicatedSpec(), replicas: 0 });
  await fleet.world.run(10_000);
  primary.disks.copies.clear();
  await fleet.apply(plainSpec());
  expect(fleet.files()).toEqual(["first"]);
});

test("a shared volume is replicated again while the copy from before its export is unreachable", async () => {
  await using fleet = await OneVolume.start();
  fleet.world.powerOff(fleet.secondary);
  await fleet.apply(sharedSpec);
  await fleet.write("second");
  await fleet.world.run(15_000);
  await fleet.apply(replicatedSpec());
  expect(fleet.files()).toEqual(["first", "second"]);
});

test("a copy that missed the removal of copies becomes an old copy when its node returns", async () => {
  await using fleet = await OneVolume.start();
  const { secondary, world } = fleet;
  world.powerOff(secondary);
  await fleet.apply(plainSpec());
  await world.run(15_000);
  await world.startAgent(secondary);
  expect(await world.until(() => copyKindsOn(secondary).join() === "expiring", 310_000, 1_000)).toBe(true);
});
