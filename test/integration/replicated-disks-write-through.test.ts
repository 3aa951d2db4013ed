/** Write-through on the real replicated disks: power cuts, flushes, and machines that cannot provide it. */
import { readFileSync, renameSync, writeFileSync } from "node:fs";
import { basename } from "node:path";
import { expect, spyOn, test } from "bun:test";
import { setSynchronous } from "../../src/adapters/replicated-disks/qemu/image/sync-attribute.ts";
import { BlockDevice } from "../../src/adapters/replicated-disks/qemu/primary/block-device.ts";
import { QemuDisks } from "../../src/adapters/replicated-disks/qemu/qemu-disks.ts";
import { programOutput } from "../../src/linux/run-program.ts";
import { diskPrograms, qemuPair } from "../contract/qemu-disk-machine.ts";
import { id, listener, metadata } from "../contract/replicated-disks-suite.ts";
import { canRun } from "./machine-needs.ts";

const names = Array.from({ length: 10 }, (_, index) => `record${index}`);

/** Returns the number of flushes that the block device of a directory has completed. */
async function flushesAt(directory: string): Promise<number> {
  const device = (await programOutput(["findmnt", "-n", "-o", "SOURCE", "--target", directory])).trim();
  return Number(
    readFileSync(`/sys/block/${basename(device)}/stat`, "utf8")
      .trim()
      .split(/\s+/)[15],
  );
}

/** Syncs some files, cuts the power of both machines, and returns how many of the files each copy has. */
async function filesAfterPowerCut(options: { clearsAttribute: boolean }): Promise<readonly number[]> {
  await using pair = await qemuPair();
  const machines = [pair.a, pair.b];
  // The emulated power cut loses only the page cache.
  for (const one of machines) one.disks = new QemuDisks({ root: one.root, isBuffered: true });
  pair.writeThrough = true;
  await pair.start();
  for (const one of machines) await one.disks.writeMetadata(id, metadata);
  if (options.clearsAttribute) await programOutput(["chattr", "-S", pair.a.image, pair.b.image]);
  for (const name of names) await pair.write(name);
  for (const one of machines) await one.failDisk();
  const counts: number[] = [];
  for (const one of machines) {
    await one.cyclePower();
    await one.disks.mount(id, "second");
    const data = await one.disks.directory(id, "data");
    const texts = await Promise.all(names.map((name) => one.read(data, name)));
    counts.push(names.filter((name, index) => texts[index] === name).length);
  }
  return counts;
}

if (canRun("write-through", diskPrograms)) {
  test("a power cut of both machines loses no synced file", async () => {
    expect(await filesAfterPowerCut({ clearsAttribute: false })).toEqual([names.length, names.length]);
  });

  test("the same power cut loses synced files on both copies if the images are not synchronous", async () => {
    expect(Math.max(...(await filesAfterPowerCut({ clearsAttribute: true })))).toBeLessThan(names.length);
  });

  test("with direct I/O, each synced overwrite flushes both disks, although the volume sends no flush", async () => {
    await using pair = await qemuPair();
    pair.writeThrough = true;
    await pair.start();
    const count = 50;
    const overwrite = ["dd", "if=/dev/urandom", `of=${pair.data}/log`, "bs=8k", `count=${count}`];
    await programOutput([...overwrite, "conv=fsync"]);
    for (const { disk } of [pair.a, pair.b]) await programOutput(["mount", "-o", "remount,barrier=1", disk]);
    const flushes = () => Promise.all([flushesAt(pair.data), flushesAt(pair.a.disk), flushesAt(pair.b.disk)]);
    const before = await flushes();
    await programOutput([...overwrite, "conv=notrunc", "oflag=dsync"]);
    const after = await flushes();
    expect(after[0]).toBe(before[0]);
    expect(Math.min(after[1] - before[1], after[2] - before[2])).toBeGreaterThanOrEqual(count);
  });

  test("a mount keeps its flushes if its loop device uses the page cache", async () => {
    await using pair = await qemuPair();
    using _isDirect = spyOn(BlockDevice.prototype, "isDirect").mockReturnValue(false);
    pair.writeThrough = true;
    await pair.mount();
    const before = await flushesAt(pair.data);
    await pair.write("file");
    expect(await flushesAt(pair.data)).toBeGreaterThan(before);
    expect(await pair.a.disks.status(id)).not.toHaveProperty("isWriteThrough");
  });

  test("an image is synchronous only on ext4, and only until its next use without write-through", async () => {
    await using pair = await qemuPair();
    const { a, b } = pair;
    const attributes = async () => (await programOutput(["lsattr", a.image, b.image])).match(/^\S*S/gm) ?? [];
    pair.writeThrough = true;
    await pair.start();
    expect(await attributes()).toHaveLength(2);
    const onTmpfs = a.primary.at("other.img");
    writeFileSync(onTmpfs, "");
    expect(await setSynchronous(onTmpfs, true)).toBe(false);
    await pair.expectEqualAfterUnmount();
    await a.disks.mount(id, "second");
    await b.disks.serve(id, listener);
    expect(await attributes()).toHaveLength(0);
  });

  test("a new agent adopts a mount with the marker mounted-write-through", async () => {
    await using pair = await qemuPair();
    pair.writeThrough = true;
    await pair.mount();
    const { a } = pair;
    renameSync(a.primary.at("mounted"), a.primary.at("mounted-write-through"));
    a.restartAgent();
    const status = await a.disks.status(id);
    expect([status?.isWriteThrough, status?.failure]).toEqual([true, undefined]);
    expect(await a.disks.directory(id, "data")).toBe(pair.data);
  });
}
