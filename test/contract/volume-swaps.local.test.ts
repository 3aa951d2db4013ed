/** A plain directory stands for the image here. volume-restore-faults.test.ts has real images and power cuts. */
import { afterEach, describe, expect, test } from "bun:test";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { LocalSwaps } from "../../src/adapters/volumes/restore/local-swaps.ts";
import { snapshotPaths, volumePath } from "../../src/adapters/volumes/snapshots/layout.ts";
import { canRun } from "../integration/machine-needs.ts";
import { localMachine } from "./local-copier-machine.ts";
import { control, data, first } from "./snapshot-store-suite.ts";
import { contentOf, prepareSwap, replaced, runVolumeSwapsSuite } from "./volume-swaps-suite.ts";

function open(isImage: boolean) {
  const top = fs.mkdtempSync(join(tmpdir(), "muster-swaps-"));
  const [root, image] = [join(top, "volumes"), join(top, "image")];
  const withFaults = (...faults: readonly string[]): LocalSwaps =>
    new LocalSwaps({
      root,
      command: [process.execPath, join(import.meta.dir, "swap-child-main.ts"), ...faults],
    });
  return {
    ...localMachine(top),
    root,
    withFaults,
    swaps: withFaults(),
    site: { signal: control.signal, ...(isImage && { image }) },
    async addFile(volume: string, name: string) {
      const directory = join(isImage ? image : join(root, data.owner.deployment), volume);
      await Bun.write(join(directory, name), "x");
      return directory;
    },
    namesIn: (directory: string) => fs.readdirSync(directory),
  };
}

const isRoot = canRun("volume swaps", ["setpriv"]);
if (isRoot) runVolumeSwapsSuite("local", open);

describe.skipIf(!isRoot)("swaps of directories", () => {
  let machine: ReturnType<typeof open>;
  afterEach(() => machine.dispose());

  test.each([
    ["kill=1", "old old", "new new"],
    ["kill=2", "new old", "new new"],
    ["kill=4", "new new", "new new"],
    ["fail=3", "old old", "old old"],
    ["fail=3 kill=5", "old old", "new new"],
  ])("the fault %s leaves %s, and recover makes that %s", async (faults, before, after) => {
    const { swaps, site, withFaults } = (machine = open(false));
    const targets = await prepareSwap(machine);
    await expect(withFaults(...faults.split(" ")).swap(site, replaced, targets)).rejects.toThrow();
    expect(contentOf(machine, targets).join(" ")).toBe(before);
    // The first recovery dies too, if it has a swap to make.
    await Promise.allSettled([withFaults("kill=2").recover(site)]);
    const isRestored = after === "new new";
    expect(await swaps.recover(site)).toEqual(isRestored ? [{ id: first, replaced }] : []);
    expect(contentOf(machine, targets).join(" ")).toBe(after);
    for (const volume of replaced.volumes)
      expect(Object.keys(machine.readSnapshot(first, volume))).toEqual([isRestored ? "old" : "new"]);
  });

  test("swap refuses a staged symlink, and recover names a damaged marker", async () => {
    const { swaps, site, root } = (machine = open(false));
    const targets = await prepareSwap(machine);
    fs.rmSync(volumePath(root, first, "two"), { recursive: true });
    fs.symlinkSync(root, volumePath(root, first, "two"));
    await expect(swaps.swap(site, replaced, targets)).rejects.toThrow("no directory for volume two");
    machine.mark(first);
    await expect(swaps.recover(site)).rejects.toThrow(`${snapshotPaths(root, first).marker} is damaged`);
    expect(contentOf(machine, targets)).toEqual(["old", "old"]);
  });

  test("a volume in an image gets the draft's owner, mode, hard links and holes", async () => {
    const { swaps, site, root } = (machine = open(true));
    const targets = await prepareSwap(machine);
    const source = volumePath(root, first, "one");
    fs.truncateSync(join(source, "new"), 2 ** 30);
    fs.linkSync(join(source, "new"), join(source, "link"));
    fs.chownSync(source, 70, 71);
    fs.chmodSync(source, 0o2750);
    await swaps.stage(site, first);
    expect((await swaps.measure(site, first)).bytes).toBeLessThan(2 ** 20);
    await swaps.swap(site, replaced, targets);
    const { uid, gid, mode } = fs.statSync(`${targets.get("one")}`);
    const { nlink, size } = fs.statSync(`${targets.get("one")}/new`);
    expect([uid, gid, mode & 0o7777, nlink, size]).toEqual([70, 71, 0o2750, 2, 2 ** 30]);
  });
});
