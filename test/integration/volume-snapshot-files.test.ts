/** Tests of the snapshot store on real file systems, with and without reflinks. */
import { describe, expect, test } from "bun:test";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createRng } from "../../src/core/rng.ts";
import { programOutput } from "../../src/linux/run-program.ts";
import { localMachine } from "../contract/local-copier-machine.ts";
import {
  control,
  data,
  first,
  recordOf,
  renamed,
  second,
  takeSnapshot,
} from "../contract/snapshot-store-suite.ts";
import { isLong, seeds } from "../rounds.ts";
import { canRun } from "./machine-needs.ts";
import { change, linesOf } from "./random-trees.ts";

const mebibyte = 1024 * 1024;

/** Creates a volume on a new disk, which is mounted in one process's mount namespace. */
async function machineOn(system: string) {
  const top = fs.mkdtempSync(join(tmpdir(), "muster-snapshot-disk-"));
  const script =
    'truncate -s 320M "$0/image" && "mkfs.$1" -q "$0/image" >/dev/null && mount -o loop "$0/image" "$0" && echo && read -r end';
  const holder = Bun.spawn(["unshare", "--mount", "sh", "-c", script, top, system], { stdin: "pipe" });
  expect((await holder.stdout.getReader().read()).done).toBe(false);
  const machine = localMachine(`/proc/${holder.pid}/root${top}`);
  await machine.write(data, {});
  return {
    store: machine.openSnapshots(),
    volume: machine.pathOf(data),
    [Symbol.asyncDispose]: async () => {
      await holder.stdin.end();
      await holder.exited;
      fs.rmSync(top, { recursive: true });
    },
  };
}

for (const system of ["ext4", "xfs"])
  describe.skipIf(!isLong || !canRun(`snapshots on ${system}`, ["unshare", `mkfs.${system}`]))(system, () => {
    test.each(seeds(1, 10))(
      "a snapshot and its copy match a volume that changed at random, seed %i",
      async (seed) => {
        await using machine = await machineOn(system);
        const [{ store, volume }, rng] = [machine, createRng(seed)];
        const { directory } = await store.createDraft(first);
        const copy = await store.copyVolumes(first, new Map([["data", data]]), control);
        for (let round = 0; round < 8; round += 1) {
          const passed = copy.pass();
          for (let count = 0; count < 30; count += 1) change(volume, rng);
          await passed;
        }
        await copy.lastPass();
        const expected = linesOf(volume);
        for (let count = 0; count < 30; count += 1) change(volume, rng);
        await copy.complete();
        await copy.close();
        await store.finish(recordOf(first));
        expect(linesOf(join(directory, "data"))).toEqual(expected);
        const clone = await store.createDraft(second);
        await store.copySnapshot(second, first, renamed, control);
        await store.remove(first);
        expect(linesOf(join(clone.directory, "files"))).toEqual(expected);
        expect(fs.existsSync(directory)).toBe(false);
      },
    );

    test("a snapshot has a late write through mmap, and takes no space for holes or reflinks", async () => {
      await using machine = await machineOn(system);
      const { store, volume } = machine;
      const fd = fs.openSync(join(volume, "large"), "w");
      for (const at of [5, 100 * mebibyte])
        fs.writeSync(fd, Buffer.alloc(35 * mebibyte, "abc"), 0, undefined, at);
      fs.ftruncateSync(fd, 170 * mebibyte + 1);
      fs.fsyncSync(fd);
      fs.closeSync(fd);
      const map = Bun.mmap(join(volume, "large"));
      map[0] = 1;
      // The sender trusts a timestamp only once it is a second old.
      await Bun.sleep(1_050);
      const room = await store.room();
      const { directory } = await store.createDraft(first);
      const copy = await store.copyVolumes(first, new Map([["data", data]]), control);
      await copy.pass();
      map[1] = 2;
      await copy.lastPass();
      await copy.complete();
      await copy.close();
      expect(linesOf(join(directory, "data"))).toEqual(linesOf(volume));
      expect(room - (await store.room())).toBeLessThan((system === "xfs" ? 2 : 72) * mebibyte);
    });

    test("a full disk fails a snapshot, and still allows the removal of a tree deeper than PATH_MAX", async () => {
      await using machine = await machineOn(system);
      const { store, volume } = machine;
      await programOutput([
        "mkdir",
        "-p",
        join(volume, ...Array.from({ length: 30 }, () => "d".repeat(200))),
      ]);
      await takeSnapshot(store);
      expect(() => {
        for (let name = 0; ; name += 1) fs.writeFileSync(join(volume, String(name)), Buffer.alloc(16_000, 1));
      }).toThrow("ENOSPC");
      expect(await store.room()).toBeLessThan(0);
      expect(await takeSnapshot(store, second).catch(String)).toMatch(/the disk is full|no space left/);
      for (const id of [first, second]) await store.remove(id);
      expect(fs.readdirSync(join(volume, "../../.snapshots"))).toEqual([]);
    });

    test.if(system === "ext4")("a disk with free space but without free inodes has no room", async () => {
      await using machine = await machineOn(system);
      const { store, volume } = machine;
      for (let left = fs.statfsSync(volume).ffree; left > 100; left -= 1)
        fs.writeFileSync(join(volume, String(left)), "");
      expect(await store.room()).toBeLessThan(0);
    });
  });
