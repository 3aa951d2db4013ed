/** Bugs in the start and stop order of `ordinals: ordered`. */
import type { Regression } from "./regression.ts";

export const orderedReplicas: readonly Regression[] = [
  {
    bug: "an ordered scale-down waits for ever for a replica that fits on no machine (seed 122300319)",
    patches: [
      {
        file: "core/cohort/scheduling/ordered-slots.ts",
        original: "staying.length + unschedulable",
        replacement: "staying.length",
      },
    ],
    testFile: "./sim/deployments/ordinals.test.ts",
    testName: "a scale-down frees the machine",
  },
];
