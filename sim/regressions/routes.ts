/** Routes that outlive their replicas, or lead to the wrong port. */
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
  {
    bug: "an old replica with another image digest gets connections on the new version's port",
    patches: [
      {
        file: "core/cohort/versions/renumbered-ports.ts",
        original: "awardedHash(hash)",
        replacement: "hash",
      },
    ],
    testFile: "./sim/network/new-port-numbers.test.ts",
    testName: "another image digest has the ports of its version",
  },
  {
    bug: "a version's ports are not recorded while one of its replicas has another image digest",
    patches: [
      {
        file: "core/cohort/versions/open-ports.ts",
        original: "return awardedHash(templateHash);",
        replacement: "return templateHash;",
      },
    ],
    testFile: "./sim/network/new-port-numbers.test.ts",
    testName: "another image digest has the ports of its version",
  },
];
