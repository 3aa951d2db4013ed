/** The contract of `VolumeLabels`. A plain directory stands for the real image. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { copyCommand } from "../../src/adapters/replicated-disks/qemu/image/volume-content.ts";
import { removeLabel } from "../../src/adapters/volumes/labels/attribute.ts";
import { LocalLabels } from "../../src/adapters/volumes/labels/local-labels.ts";
import { MemoryLabels } from "../../src/adapters/volumes/labels/memory-labels.ts";
import { MemoryVolumes } from "../../src/adapters/volumes/memory-volumes.ts";
import { programOutput } from "../../src/linux/run-program.ts";
import { assert } from "../../src/model/assert.ts";
import { canRun } from "../integration/machine-needs.ts";
import { localMachine } from "./local-copier-machine.ts";
import { memoryMachine } from "./memory-copier-machine.ts";
import { control, data, first } from "./snapshot-store-suite.ts";

const command = [process.execPath, join(import.meta.dir, "label-child-main.ts")];
const isRoot = canRun("volume labels", ["setpriv"]);
const { owner, volume } = data;
const site = { deployment: owner.deployment };
const label = { identity: "adopted-0123456789abcdef", keys: [`${owner.deployment}/${volume}`, "other/data"] };
const user = { replica: 0, promise: "p", atMs: 1 };

function open(kind: string) {
  if (kind === "local") {
    const top = mkdtempSync(join(tmpdir(), "muster-labels-"));
    return { ...localMachine(top), labels: new LocalLabels({ root: join(top, "volumes"), command }) };
  }
  const machine = memoryMachine();
  const { volumes } = machine;
  assert(volumes instanceof MemoryVolumes, "the volumes are fake");
  return { ...machine, labels: new MemoryLabels({ volumes, disks: { volumeAt: () => undefined } }) };
}

describe.each(isRoot ? ["memory", "local"] : ["memory"])("volume labels: %s", (kind) => {
  let machine: ReturnType<typeof open>;
  beforeEach(async () => {
    machine = open(kind);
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

test.skipIf(!isRoot)(
  "a child process labels an image, and the copy of a conversion keeps the label",
  async () => {
    const image = mkdtempSync(join(tmpdir(), "muster-labels-"));
    try {
      const labels = new LocalLabels({ root: image, command });
      const mounted = { image, signal: control.signal };
      for (const name of ["one", "two"]) mkdirSync(join(image, name));
      writeFileSync(join(image, "one", "file"), "x");
      expect(await labels.write(mounted, new Map([["one", label]]))).toBe(true);
      await programOutput(copyCommand(join(image, "one"), join(image, "two")));
      await removeLabel(join(image, "one"));
      expect([...(await labels.read(mounted, ["one", "two"])).values()]).toEqual([
        { hasFiles: true },
        { label, hasFiles: true },
      ]);
    } finally {
      rmSync(image, { recursive: true });
    }
  },
);
