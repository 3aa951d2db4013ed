/** A replica with data waits no longer than it must. */
import type { Regression } from "./regression.ts";

const testFile = "./sim/storage/copy-waits.test.ts";
const unknownNodes = "core/cohort/leader/unknown-nodes.ts";

export const dataWaits: readonly Regression[] = [
  {
    bug: "after a blackout, a secondary waits 30 s for the primary",
    patches: [{ file: unknownNodes, original: "state.copies.has(replica)", replacement: "replica < 0" }],
    testFile,
    testName: "the secondary waits for the lease and no longer",
  },
  {
    bug: "after a blackout, a shared volume's users wait 30 s for the former primary",
    patches: [{ file: unknownNodes, original: "followedPrimary(step) !== undefined", replacement: "false" }],
    testFile,
    testName: "the users of a shared volume start with the volume",
  },
  {
    bug: "the only node with the data refuses a replica for a minute",
    patches: [
      {
        file: "node/promises/admission/failed-deployments.ts",
        original: "failure.at + dataBackoffMs",
        replacement: "failure.at + backoffMs",
      },
    ],
    testFile,
    testName: "runs it again within seconds of its repair",
  },
  {
    bug: "the leader polls the only node with the data every 30 s",
    patches: [
      {
        file: "core/cohort/scheduling/data-node-scheduler.ts",
        original: "now, pollMs)",
        replacement: "now, this.#options.backoffMaxMs)",
      },
    ],
    testFile,
    testName: "whose disk was full",
  },
];
