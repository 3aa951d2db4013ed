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
import { openVolumes } from "../../src/adapters/volumes/local-copier.ts";
import { programOutput } from "../../src/linux/run-program.ts";
import { assert } from "../../src/model/assert.ts";
import { canRun } from "../integration/machine-needs.ts";
import { localMachine } from "./local-copier-machine.ts";
import { memoryMachine } from "./memory-copier-machine.ts";
import { control, data } from "./snapshot-store-suite.ts";
import { connect } from "./volume-copier-suite.ts";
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

test.skipIf(!isRoot)("a machine without the right to set labels receives a labelled volume", async () => {
  const top = mkdtempSync(join(tmpdir(), "muster-labels-"));
  const source = localMachine(top);
  try {
    await source.write(data, { file: "x" });
    const labels = new LocalLabels({ root: join(top, "volumes"), command });
    await labels.write(data.owner, new Map([[data.volume, label]]));
    const child = [process.execPath, join(import.meta.dir, "move-child-main.ts")];
    const { copier } = openVolumes({
      root: join(top, "target"),
      command: ["setpriv", "--bounding-set=-sys_admin", "--inh-caps=-sys_admin", ...child],
    });
    const { sender, received } = connect(source.copier, copier, { ...data, move: "m" });
    await sender.pass({ isLast: true });
    sender.close();
    expect(await received).toBe(true);
    expect(await copier.incoming()).toMatchObject([{ isWhole: true }]);
    await copier.removeLeftovers();
  } finally {
    await source.dispose();
  }
});
