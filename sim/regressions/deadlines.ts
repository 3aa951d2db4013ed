/** Changes that take effect after their caller has given up, and errors that hide an unknown outcome. */
import type { Regression } from "./regression.ts";

const testFile = "./sim/cohorts/late-changes.test.ts";

export const deadlines: readonly Regression[] = [
  {
    bug: "a restore that has timed out replaces newer data",
    patches: [
      {
        file: "wire/rpc/deadlines.ts",
        original: 'restoreSnapshot: "deadline"',
        replacement: 'restoreSnapshot: "none"',
      },
    ],
    testFile,
    testName: "a restore does not replace newer data",
  },
  {
    bug: "a restore begins after the reset of its connection has failed the call",
    patches: [{ file: "node/peers/peers.ts", original: "if (!hasEnded)", replacement: "if (false)" }],
    testFile,
    testName: "until after its connection was reset",
  },
  {
    bug: "a change that has timed out behind a slow disk write is proposed",
    patches: [
      {
        file: "node/cohorts/cohort-member.ts",
        original: "(deadline?.leftMs ?? Infinity) > 0",
        replacement: "true",
      },
    ],
    testFile,
    testName: "a change that expires behind a slow disk write",
  },
  {
    bug: "a write whose connection broke is reported as not applied",
    patches: [
      {
        file: "node/peers/deadlines.ts",
        original: '["refused", ',
        replacement: '["unreachable", "refused", ',
      },
    ],
    testFile,
    testName: "admits doubt if the only voter dies",
  },
];
