/** Routes that outlive their replicas. */
import type { Regression } from "./regression.ts";

export const routes: readonly Regression[] = [
  {
    bug: "a restarted agent keeps routing to dead machines until a service's endpoints arrive",
    patches: [
      {
        file: "node/network/startup-cleanup.ts",
        original: "await this.#ports.overlay.setDeadBlocks(blocks);",
        replacement: "",
      },
    ],
    testFile: "./sim/network/isolated-restart.test.ts",
    testName: "drops the inherited routes to dead members",
  },
];
