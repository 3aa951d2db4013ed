/** Bugs of repeated requests. */
import type { Regression } from "./regression.ts";

const configs = "./sim/retries/configs.test.ts";
const cohorts = "./sim/retries/cohorts.test.ts";
const inherited = "core/cohort/lineages/inherited-requests.ts";

export const retries: readonly Regression[] = [
  {
    bug: "a repeated request restores a replaced secret",
    patches: [
      { file: "node/configs/keyed-request.ts", original: "first === undefined", replacement: "true" },
    ],
    testFile: "./sim/retries/routes.test.ts",
    testName: "a repeat of PUT /v1/secrets",
    isNameGenerated: true,
  },
  {
    bug: "a repeated request that changed nothing restores a replaced secret",
    patches: [
      {
        file: "node/configs/config-requests.ts",
        original: "await request.recordUnchanged(before.version)",
        replacement: "ok(undefined)",
      },
    ],
    testFile: configs,
    testName: "a request that changed nothing",
  },
  {
    bug: "a repeated request recreates a deleted object",
    patches: [{ file: inherited, original: "one === requestId", replacement: "false" }],
    testFile: cohorts,
    testName: "no successor of a deleted document",
    isNameGenerated: true,
  },
  {
    bug: "a repeated deletion deletes a new object of the same name",
    patches: [{ file: inherited, original: "...refusals, ", replacement: "" }],
    testFile: "./sim/retries/routes.test.ts",
    testName: "a repeat of DELETE /v1/deployments",
    isNameGenerated: true,
  },
  {
    bug: "a quota refuses the repeat of an applied request",
    patches: [
      {
        file: "node/requests/deployments/first-response.ts",
        original: "first === undefined",
        replacement: "true",
      },
    ],
    testFile: cohorts,
    testName: "would now refuse",
  },
];
