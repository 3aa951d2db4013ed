/** The contract of `VolumeLabels`. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import type { VolumeLabels } from "../../src/ports/volume-labels.ts";
import type { memoryMachine } from "./memory-copier-machine.ts";
import { control, data, first } from "./snapshot-store-suite.ts";

type LabelsMachine = Pick<
  ReturnType<typeof memoryMachine>,
  "volumes" | "write" | "openSnapshots" | "dispose"
> & { readonly labels: VolumeLabels };

const { owner, volume } = data;
const site = { deployment: owner.deployment };
export const label = {
  identity: "adopted-0123456789abcdef",
  keys: [`${owner.deployment}/${volume}`, "other/data"],
};
const user = { replica: 0, promise: "p", atMs: 1 };

export function runVolumeLabelsSuite(name: string, open: () => LabelsMachine): void {
  describe(`volume labels: ${name}`, () => {
    let machine: LabelsMachine;
    beforeEach(async () => {
      machine = open();
      await machine.volumes.directory(owner, volume, user);
      expect(await machine.labels.write(site, new Map([[volume, label]]))).toBe(true);
    });
    afterEach(() => machine.dispose());

    test("a label is no file, and is deleted with its directory", async () => {
      const { labels, volumes } = machine;
      expect([...(await labels.read(site, [volume, "absent"]))]).toEqual([
        [volume, { label, hasFiles: false }],
      ]);
      await volumes.remove(owner.deployment, volume);
      await machine.write(data, { file: "x" });
      expect((await labels.read(site, [volume])).get(volume)).toEqual({ hasFiles: true });
    });

    test("a label follows its volume into a draft and to a new owner", async () => {
      const { labels, volumes } = machine;
      const snapshots = machine.openSnapshots();
      await snapshots.createDraft(first);
      const copy = await snapshots.copyVolumes(first, new Map([["copy", data]]), control);
      await copy.lastPass();
      await copy.complete().finally(() => copy.close());
      expect((await labels.read({ draft: first }, ["copy"])).get("copy")?.label).toEqual(label);
      const shared = { deployment: "f".repeat(32), namespace: owner.namespace };
      await volumes.share(owner.deployment, volume, shared);
      expect((await labels.read(shared, [volume])).get(volume)?.label).toEqual(label);
      expect((await labels.read(site, [volume])).size).toBe(0);
    });
  });
}
