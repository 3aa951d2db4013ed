/** Reads that returned old state as current. */
import type { Regression } from "./regression.ts";

const currentReads = "./sim/cohorts/current-reads.test.ts";
const staleAnswers = "./sim/fleet/stale-answers.test.ts";
const patientRead = "node/cohorts/routing/patient-read.ts";

export const reads: readonly Regression[] = [
  {
    bug: "a replaced leader serves a deployment without a confirmation",
    patches: [
      {
        file: "node/requests/deployments/deployment-reads.ts",
        original: ", isConfirmed: true",
        replacement: "",
      },
    ],
    testFile: currentReads,
    testName: "a former leader returns no old",
  },
  {
    bug: "a replaced leader serves a document without a confirmation",
    patches: [
      {
        file: "node/documents/document-members.ts",
        original: "await member?.confirmRead()",
        replacement: "member?.servesReads",
      },
    ],
    testFile: currentReads,
    testName: "a former leader returns no old",
  },
  {
    bug: "a read falls back to a member's copy during an election",
    patches: [{ file: patientRead, original: "(hasQuorum() ? patienceMs : 0)", replacement: "500" }],
    testFile: currentReads,
    testName: "waits for the next leader",
  },
  {
    bug: "a listing takes a slow quorum for a missing leader",
    patches: [
      {
        file: "node/cohorts/routing/view-request.ts",
        original: 'first.kind === "unconfirmed"',
        replacement: "false",
      },
    ],
    testFile: currentReads,
    testName: "whose disks are slow",
  },
  {
    bug: "an isolated machine returns its lists without a mark",
    patches: [
      {
        file: "server/http/stale-reads.ts",
        original: "wasInMinority || api.fleet.isInMinority()",
        replacement: "false",
      },
    ],
    testFile: staleAnswers,
    testName: "every reading route marks its answer",
  },
  {
    bug: "an isolated machine says that a new config does not exist",
    patches: [{ file: "node/configs/config-values.ts", original: "this.isUsed = true;", replacement: "" }],
    testFile: staleAnswers,
    testName: "do not deny that a new config exists",
  },
  {
    bug: "apply reports an object as unchanged from a member's old copy",
    patches: [
      { file: "client/documents-client.ts", original: "document?.isStale !== true", replacement: "true" },
    ],
    testFile: staleAnswers,
    testName: "do not take a member's copy for current",
  },
  {
    bug: "a list from before a partition healed has no mark",
    patches: [{ file: "server/http/stale-reads.ts", original: "wasInMinority || ", replacement: "" }],
    testFile: staleAnswers,
    testName: "heals while the list is read",
  },
  {
    bug: "a minority's backup omits a store without saying so",
    patches: [{ file: "cli/machine/backup/machines.ts", original: "!isInMinority && ", replacement: "" }],
    testFile: staleAnswers,
    testName: "only with --partial",
  },
  {
    bug: "the voters of a new exclusive deployment wait for a lost witness, although its bootstrap has succeeded",
    patches: [
      { file: "node/cohorts/cohort-member.ts", original: "if (isBootstrapped)", replacement: "if (false)" },
    ],
    testFile: currentReads,
    testName: "without log entries gets a new leader",
  },
];
