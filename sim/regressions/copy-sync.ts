/** A copy of a replicated volume is synced before its metadata says that it is consistent (V5). */
import type { Regression } from "./regression.ts";

export const copySync: readonly Regression[] = [
  {
    bug: "a simulated copy counts as consistent before its image is synced",
    patches: [
      {
        file: "adapters/replicated-disks/memory-disks.ts",
        original: "this.#intactCopy(id).image.flush()",
        replacement: "this.#intactCopy(id)",
      },
    ],
    testFile: "./sim/storage/copy-links.test.ts",
    testName: "resync has made it consistent",
  },
  {
    bug: "a real copy counts as consistent before its image is synced",
    patches: [
      {
        file: "adapters/replicated-disks/qemu/image/stamp.ts",
        original: "await file.sync();",
        replacement: "",
      },
    ],
    testFile: "./test/integration/replicated-disks.test.ts",
    testName: "loses no block of a resync",
  },
];
