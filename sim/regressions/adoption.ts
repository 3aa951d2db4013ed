/** Bugs that stopped a running replica, or left it outdated, after a partition or a recovery. */
import type { Regression } from "./regression.ts";

export const adoption: readonly Regression[] = [
  {
    bug: "the replica of a returning node is not reinstated in its free slot",
    patches: [
      {
        file: "core/cohort/scheduling/reinstatement.ts",
        original: "return stays;",
        replacement: "return false;",
      },
    ],
    testFile: "./src/core/cohort/scheduling/reinstatement.test.ts",
    testName: "whose slot is still free is reinstated",
  },
  {
    bug: "the leader misses what a replica reported during its reinstatement",
    patches: [
      {
        file: "core/cohort/leader/cohort-leader.ts",
        original: 'command.kind === "gone-on"',
        replacement: "false",
      },
    ],
    testFile: "./src/core/cohort/scheduling/reinstatement.test.ts",
    testName: "queries the node again",
  },
  {
    bug: "a returning node does not get the slot of its everywhere replica",
    patches: [
      {
        file: "core/cohort/scheduling/everywhere.ts",
        original: "{ node, replica } of [...back, ...unbroken]",
        replacement: "{ node, replica } of []",
      },
    ],
    testFile: "./src/core/cohort/scheduling/everywhere.test.ts",
    testName: "although a lower slot is free",
  },
  {
    bug: "an everywhere replica moves to a lower slot if its own was removed during the merge",
    patches: [
      {
        file: "core/cohort/scheduling/everywhere.ts",
        original: 'stage === "promised" && !isLost(node)',
        replacement: "false",
      },
    ],
    testFile: "./src/core/cohort/scheduling/everywhere.test.ts",
    testName: "removed right after",
  },
  {
    bug: "a node reports a replica as gone while it runs for another lineage",
    patches: [
      {
        file: "node/requests/peers/handlers.ts",
        original: "runsForOthers(promiseTable, cohort)",
        replacement: "false",
      },
    ],
    testFile: "./sim/cohorts/adoption.test.ts",
    testName: "holds for the losing lineage",
  },
  {
    bug: "the leader takes a partial list of a node's replicas as complete",
    patches: [{ file: "node/cohorts/peer-calls.ts", original: "isPartial === true", replacement: "false" }],
    testFile: "./sim/cohorts/adoption.test.ts",
    testName: "holds for the losing lineage",
  },
  {
    bug: "recovery does not adopt an everywhere replica whose slot the directory does not know",
    patches: [{ file: "node/bootstrap/recover-cohort.ts", original: "addsSlots: true,", replacement: "" }],
    testFile: "./sim/cohorts/adoption.test.ts",
    testName: "recovery from the directory",
  },
  {
    bug: "a merge stops an everywhere replica whose slot the winner has removed",
    patches: [
      {
        file: "core/cohort/lineages/apply-lineages.ts",
        original: "addsSlots === true",
        replacement: "false",
      },
    ],
    testFile: "./src/core/cohort/lineages/lineages.test.ts",
    testName: "adds the slot of an everywhere replica",
  },
  {
    bug: "the leader logs a merge without the flag that adds slots",
    patches: [{ file: "core/cohort/log/entry-flags.ts", original: "{ addsSlots: true }", replacement: "{}" }],
    testFile: "./src/core/cohort/lineages/lineages.test.ts",
    testName: "adds the slot of an everywhere replica",
  },
  {
    bug: "the leader removes the slot that an uncommitted merge adds",
    patches: [
      {
        file: "core/cohort/leader/replica-controller.ts",
        original: ' && !step.isInFlight("met")',
        replacement: "",
      },
    ],
    testFile: "./src/core/cohort/scheduling/everywhere.test.ts",
    testName: "while a merge is uncommitted",
  },
  {
    bug: "a node offers a waiting replica for adoption, which stops the running one",
    patches: [
      {
        file: "node/promises/lineage-handover.ts",
        original: "!usedSlots.has(terms.replica)",
        replacement: "true",
      },
    ],
    testFile: "./src/node/promises/lineage-handover.test.ts",
    testName: "waits for another in its slot",
  },
  {
    bug: "the winning lineage stops an inherited replica before its node has handed it over",
    patches: [
      {
        file: "node/requests/peers/handlers.ts",
        original: "!handover.delaysRelease(from, cohort, promise)",
        replacement: "true",
      },
    ],
    testFile: "./sim/cohorts/adoption.test.ts",
    testName: "another node merges first",
  },
  {
    bug: "the winning lineage stops an inherited replica although its own slot is empty",
    patches: [
      {
        file: "node/promises/late-handover.ts",
        original: 'report.phase === "starting"',
        replacement: "false",
      },
    ],
    testFile: "./sim/cohorts/adoption.test.ts",
    testName: "the winner's slot is empty",
  },
  {
    bug: "an adopted replica keeps the losing lineage's config file",
    patches: [
      {
        file: "node/promises/instances/config-reloads.ts",
        original: "cohort.groupsBefore !== undefined",
        replacement: "false",
      },
    ],
    testFile: "./sim/cohorts/adoption.test.ts",
    testName: "the winning lineage's config",
  },
];
