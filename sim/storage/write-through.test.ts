/** `writeThrough` in a fleet: changes of the field, restarts, and machines that cannot provide it. */
import { expect, test } from "bun:test";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { OneVolume, replicatedSpec } from "./one-volume.ts";

const spec: DeploymentSpec = {
  ...replicatedSpec(),
  template: { ...replicatedSpec().template, writeThrough: true },
};

function isWriteThrough({ primary }: OneVolume): boolean {
  return primary.disks.mounts.values().some((mount) => mount.isWriteThrough);
}

async function expectDurableWrite(fleet: OneVolume, file: string): Promise<void> {
  await fleet.hasCurrent(2);
  await fleet.write(file);
  const copies = [fleet.primary, fleet.secondary].flatMap(({ disks }) => [...disks.copies.values()]);
  expect(copies.map(({ image }) => image.readDurable(`data/${file}`))).toEqual(["x", "x"]);
}

test("a synced write is on both disks after writeThrough is added, and after it is removed", async () => {
  await using fleet = await OneVolume.start();
  await fleet.apply(spec);
  await expectDurableWrite(fleet, "added");
  expect(isWriteThrough(fleet)).toBe(true);
  expect(JSON.stringify(await fleet.view())).not.toContain("warnings");
  await fleet.apply(replicatedSpec());
  await expectDurableWrite(fleet, "removed");
  expect(isWriteThrough(fleet)).toBe(false);
});

test("a volume stays write-through after a new link and after a failover", async () => {
  await using fleet = await OneVolume.start(spec);
  await fleet.hasCurrent(2);
  fleet.secondary.disks.killDaemons();
  await fleet.until("the second resync", () => fleet.resyncs.length === 2);
  await expectDurableWrite(fleet, "second");
  expect(isWriteThrough(fleet)).toBe(true);
  expect(await fleet.failOver()).toEqual(["first", "second"]);
  expect(isWriteThrough(fleet)).toBe(true);
});

test.each(["primary", "secondary"] as const)(
  "a volume whose %s cannot write through keeps two durable copies, and warns",
  async (role) => {
    await using fleet = await OneVolume.start();
    await fleet.hasCurrent(2);
    fleet[role].disks.canWriteThrough = false;
    await fleet.apply(spec);
    await expectDurableWrite(fleet, "second");
    await fleet.shows("writeThrough is not in effect");
  },
);
