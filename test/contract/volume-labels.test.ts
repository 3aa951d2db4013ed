/** Runs the contract of `VolumeLabels`. A plain directory stands for the real image. */
import { expect, test } from "bun:test";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { copyCommand } from "../../src/adapters/replicated-disks/qemu/image/volume-content.ts";
import { removeAttribute } from "../../src/linux/directory-attribute.ts";
import { labelAttribute } from "../../src/ports/volume-labels.ts";
import { LocalLabels } from "../../src/adapters/volumes/labels/local-labels.ts";
import { MemoryLabels } from "../../src/adapters/volumes/labels/memory-labels.ts";
import { MemoryVolumes } from "../../src/adapters/volumes/memory-volumes.ts";
import { programOutput } from "../../src/linux/run-program.ts";
import { assert } from "../../src/model/assert.ts";
import { canRun } from "../integration/machine-needs.ts";
import { localMachine } from "./local-copier-machine.ts";
import { memoryMachine } from "./memory-copier-machine.ts";
import { control } from "./snapshot-store-suite.ts";
import { label, runVolumeLabelsSuite } from "./volume-labels-suite.ts";

const command = [process.execPath, join(import.meta.dir, "label-child-main.ts")];
const isRoot = canRun("volume labels", ["setpriv"]);

runVolumeLabelsSuite("memory", () => {
  const machine = memoryMachine();
  const { volumes } = machine;
  assert(volumes instanceof MemoryVolumes, "the volumes are fake");
  return { ...machine, labels: new MemoryLabels({ volumes, disks: { volumeAt: () => undefined } }) };
});

if (isRoot)
  runVolumeLabelsSuite("local", () => {
    const top = mkdtempSync(join(tmpdir(), "muster-labels-"));
    return { ...localMachine(top), labels: new LocalLabels({ root: join(top, "volumes"), command }) };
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
      await removeAttribute(join(image, "one"), labelAttribute);
      expect([...(await labels.read(mounted, ["one", "two"])).values()]).toEqual([
        { hasFiles: true },
        { label, hasFiles: true },
      ]);
    } finally {
      rmSync(image, { recursive: true });
    }
  },
);
