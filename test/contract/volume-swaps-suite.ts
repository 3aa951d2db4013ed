/** The contract of `VolumeSwaps`, for plain volumes and for an image. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import type { SwapSite, VolumeSwaps } from "../../src/ports/volume-swaps.ts";
import { control, data, first, recordOf, second, type SnapshotMachine } from "./snapshot-store-suite.ts";

export interface SwapMachine extends SnapshotMachine {
  readonly swaps: VolumeSwaps;
  readonly site: SwapSite;
  /** Creates a volume at the site, or adds a file to it. Returns its directory. */
  addFile(volume: string, name: string): Promise<string>;
  namesIn(directory: string): readonly string[];
}

export const replaced = recordOf(first, ["one", "two"]);

/** Returns two volumes with the file `old`, for which the draft `first` has the file `new`. */
export async function prepareSwap(machine: SwapMachine): Promise<ReadonlyMap<string, string>> {
  const store = machine.openSnapshots();
  await machine.write(data, { new: "x" });
  await store.createDraft(first);
  const copy = await store.copyVolumes(first, new Map(replaced.volumes.map((name) => [name, data])), control);
  await copy.lastPass();
  await copy.complete();
  await copy.close();
  const targets = new Map<string, string>();
  for (const name of replaced.volumes) targets.set(name, await machine.addFile(`${name}.1`, "old"));
  return targets;
}

export function contentOf(machine: SwapMachine, targets: ReadonlyMap<string, string>): readonly string[] {
  return [...targets.values()].map((directory) => machine.namesIn(directory).toSorted().join());
}

export function runVolumeSwapsSuite(name: string, open: (isImage: boolean) => SwapMachine): void {
  describe.each(["plain volumes", "an image"])(`volume swaps: ${name}, %s`, (kind) => {
    const isImage = kind === "an image";
    let machine: SwapMachine;
    let targets: ReadonlyMap<string, string>;
    beforeEach(async () => {
      machine = open(isImage);
      targets = await prepareSwap(machine);
      await machine.swaps.stage(machine.site, first);
    });
    afterEach(() => machine.dispose());

    test("recover never repeats a swap, and the replaced data stays until clear", async () => {
      const { swaps, site } = machine;
      const store = machine.openSnapshots();
      await swaps.swap(site, replaced, targets);
      await machine.addFile("one.1", "later");
      await store.removeLeftovers();
      expect(await swaps.recover(site)).toEqual([{ id: first, replaced }]);
      expect((await swaps.measure(site, first)).files).toBeWithin(2, 6);
      if (isImage) await store.createDraft(second).then(() => swaps.copyOut(site, first, second));
      await swaps.clear(site, first);
      await swaps.clear(site, first);
      expect(await swaps.recover(site)).toEqual([]);
      expect(contentOf(machine, targets)).toEqual(["later,new", "new"]);
      expect(machine.readSnapshot(isImage ? second : first, "two")).toEqual({ old: "x" });
    });

    test("an aborted swap changes nothing, and clear removes the staged data", async () => {
      const { swaps, site } = machine;
      await expect(swaps.swap({ ...site, signal: AbortSignal.abort() }, replaced, targets)).rejects.toThrow();
      expect(await swaps.recover(site)).toEqual(isImage ? [{ id: first }] : []);
      await swaps.clear(site, first);
      expect([await swaps.recover(site), contentOf(machine, targets)]).toEqual([[], ["old", "old"]]);
    });
  });
}
