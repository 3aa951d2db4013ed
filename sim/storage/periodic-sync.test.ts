/** Tests when a primary syncs its replicated volume. */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { syncEveryMsDefault, syncOff } from "../../src/model/storage/sync-interval.ts";
import { OneVolume, replicatedSpec, withDiskHook } from "./one-volume.ts";

/** Starts a fleet whose syncs first await `hook`. `syncsIn` runs it, and counts the syncs that begin. */
async function countingFleet(
  hook: () => Promise<void> = async () => {},
): Promise<OneVolume & { readonly syncsIn: (durationMs: number) => Promise<number> }> {
  let count = 0;
  const options = withDiskHook("syncFileSystem", () => {
    count += 1;
    return hook();
  });
  const fleet = await OneVolume.start(replicatedSpec(), options);
  const syncsIn = async (durationMs: number): Promise<number> => {
    count = 0;
    await fleet.world.run(durationMs);
    return count;
  };
  return Object.assign(fleet, { syncsIn });
}

test("a write that is never synced becomes durable within the default interval", async () => {
  // The fake has no page cache, so with a secondary each checkpoint would sync the write too.
  await using fleet = await OneVolume.start(replicatedSpec(), { nodes: 1 });
  const mount = defined([...fleet.primary.disks.mounts.values()][0], "the mount");
  for (const file of ["data/a", "data/b", "data/c"]) {
    await fleet.world.settle(mount.write(file, "x"), 1_000);
    await fleet.world.run(syncEveryMsDefault + 100);
    expect(mount.image.readDurable(file)).toBe("x");
  }
});

test("a change of syncEvery reaches the running replica", async () => {
  await using fleet = await countingFleet();
  const promise = fleet.replica?.promise;
  for (const [fields, expected] of [
    [{ syncEveryMs: 500 }, 60],
    [{ syncEveryMs: syncOff }, 0],
    [{}, 30_000 / syncEveryMsDefault],
  ] as const) {
    await fleet.declare({ ...replicatedSpec(), ...fields });
    await fleet.world.run(3_000);
    expect(await fleet.syncsIn(30_000)).toBe(expected);
  }
  expect(fleet.replica?.promise).toBe(promise);
  await fleet.delete();
  expect(await fleet.syncsIn(30_000)).toBe(0);
});

test("no sync begins while another one hangs", async () => {
  await using fleet = await countingFleet(() => new Promise(() => {}));
  await fleet.world.run(syncEveryMsDefault);
  expect(await fleet.syncsIn(30_000)).toBe(0);
});

test("a sync that keeps failing is retried, and logged once", async () => {
  await using fleet = await countingFleet(() => Promise.reject(new Error("cannot fork")));
  expect(await fleet.syncsIn(5 * syncEveryMsDefault)).toBe(5);
  expect(fleet.lines.filter((line) => line.includes("cannot fork"))).toHaveLength(1);
});
