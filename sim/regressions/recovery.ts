/** Bugs in the recovery after quorum loss, and after the rollback of a disk. */
import type { Regression } from "./regression.ts";

export const recovery: readonly Regression[] = [
  {
    bug: "voters that the member list lacks never count as dead",
    patches: [
      {
        file: "core/bootstrap/recovery/quorum-recovery.ts",
        original: "[...dead, ...unlisted]",
        replacement: "dead",
      },
    ],
    testFile: "./sim/cohorts/power-outage.test.ts",
    testName: "has dropped its voters",
  },
  {
    bug: "an exclusive deployment is recovered while a machine of the member cache is missing",
    patches: [
      {
        file: "node/bootstrap/recovery-inputs.ts",
        original: "[...idsOf(dead), ...cached]",
        replacement: "idsOf(dead)",
      },
    ],
    testFile: "./sim/cohorts/power-outage.test.ts",
    testName: "while a cached machine is missing",
  },
  {
    bug: "a second recovery skips the change that only the cohort record has",
    patches: [
      {
        file: "node/bootstrap/recover-cohort.ts",
        original: "`${name}/${group.slice(-12)}`",
        replacement: "name",
      },
    ],
    testFile: "./sim/cohorts/recovery.test.ts",
    testName: "each of two recoveries",
  },
  {
    bug: "a node mistakes a promise with a reused ID for the one that it has",
    patches: [
      {
        file: "core/supervisor/promises/promise-table.ts",
        original: "isReusedId(known?.entry.terms, terms)",
        replacement: "false",
      },
    ],
    testFile: "./src/core/supervisor/machine.test.ts",
    testName: "reuses a known id",
  },
  {
    bug: "voters that lack only an uncommitted entry count as lost",
    patches: [
      { file: "core/bootstrap/recovery/lost-voters.ts", original: "log?.decided", replacement: "log?.index" },
    ],
    testFile: "./src/core/bootstrap/recovery/lost-voters.test.ts",
    testName: "a lagging voter is not",
  },
  {
    bug: "a member reports its uncommitted entries as committed",
    patches: [
      {
        file: "core/consensus/consensus-machine.ts",
        original: "decided: log.committed",
        replacement: "decided: log.lastIndex",
      },
    ],
    testFile: "./src/core/consensus/consensus-machine.test.ts",
    testName: "a log dump",
  },
  {
    bug: "a voter that returns during the recovery's queries counts as lost",
    patches: [
      {
        file: "node/bootstrap/recover-cohort.ts",
        original: "!queried.some((node) => node.id === id)",
        replacement: "false",
      },
    ],
    testFile: "./sim/cohorts/recovery.test.ts",
    testName: "recovery is abandoned when a voter returns",
  },
  {
    bug: "the history says that a voter lost its state, although it was only down",
    patches: [
      {
        file: "node/bootstrap/recovery-messages.ts",
        original: "remains.map(({ node }) => node)",
        replacement: "lost.filter((node) => !ports.fleet().dead.some(({ id }) => id === node))",
      },
    ],
    testFile: "./src/node/bootstrap/recovery-messages.test.ts",
    testName: "by their responses",
  },
];
