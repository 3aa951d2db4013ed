/** A resync keeps the blocks that it overwrites (V7). */
import type { Regression } from "./regression.ts";

export const overwrittenBlocks: readonly Regression[] = [
  {
    bug: "a simulated resync destroys the only intact content of a file",
    patches: [
      {
        file: "adapters/replicated-disks/memory-image.ts",
        original: "this.patchLog.size > 0",
        replacement: "false",
      },
    ],
    testFile: "./sim/storage/overwritten-blocks.test.ts",
    testName: "stays for a week",
  },
  {
    bug: "a real resync destroys the only intact content of a file",
    patches: [
      {
        file: "adapters/replicated-disks/qemu/secondary/undo-log.ts",
        original: "finishedMs !== undefined &&",
        replacement: "false &&",
      },
    ],
    testFile: "./test/contract/replicated-disks.qemu.test.ts",
    testName: "overwritten blocks outlast later writes",
    isNameGenerated: true,
  },
];
