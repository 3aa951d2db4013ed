/** Bugs in the merge of two lineages, or of two halves of one cohort. */
import type { Regression } from "./regression.ts";

export const merges: readonly Regression[] = [
  {
    bug: "a node repeats an old write after a pause, and silently loses a later one",
    patches: [
      {
        file: "node/peers/peers.ts",
        original: "deadline.run === this.#run ? deadline.atMs : -Infinity",
        replacement: "Infinity",
      },
    ],
    testFile: "./sim/cohorts/late-changes.test.ts",
    testName: "a paused follower does not forward",
  },
  {
    bug: "a cohort loses the writes that it accepts while it yields",
    patches: [
      {
        file: "core/bootstrap/recovery/lineage-merge.ts",
        original: " && (version === undefined || version === (sentVersion ?? 0))",
        replacement: "",
      },
    ],
    testFile: "./src/core/bootstrap/recovery/machine.test.ts",
    testName: "stays if the spec changed in the meantime",
  },
  {
    bug: "a yielding cohort loses a write that is about to commit",
    patches: [
      {
        file: "core/bootstrap/recovery/lineage-merge.ts",
        original: "member?.newest ?? member?.applied;\n  return",
        replacement: "member?.applied;\n  return",
      },
    ],
    testFile: "./src/core/bootstrap/recovery/machine.test.ts",
    testName: "stays if the spec changed in the meantime",
  },
  {
    bug: "a merge does not see a member's uncommitted entries",
    patches: [
      {
        file: "node/bootstrap/recovery-inputs.ts",
        original: "lineageOf(newestOf(member))",
        replacement: "lineageOf(member.state)",
      },
    ],
    testFile: "./src/node/cohorts/cohort-member.test.ts",
    testName: "in its newest state only",
  },
  {
    bug: "the leader of one half of a split cohort never looks for the other half",
    patches: [
      { file: "core/bootstrap/recovery/leftovers.ts", original: " && !isOtherHalf", replacement: "" },
    ],
    testFile: "./src/core/bootstrap/recovery/machine.test.ts",
    testName: "that the other half has removed",
  },
  {
    bug: "a leader continues although the other half of its cohort has removed it",
    patches: [
      {
        file: "core/bootstrap/recovery/leftovers.ts",
        original: "(isLeaderless || isCurrentLeader)",
        replacement: "isLeaderless",
      },
    ],
    testFile: "./src/core/bootstrap/recovery/machine.test.ts",
    testName: "that the other half has removed",
  },
  {
    bug: "one half of a split cohort is dropped before the other has its writes",
    patches: [
      {
        file: "core/bootstrap/recovery/leftover-scanner.ts",
        original: "(isTaken ? this.#drop(group) : this.#next())",
        replacement: "this.#drop(group)",
      },
    ],
    testFile: "./src/core/bootstrap/recovery/machine.test.ts",
    testName: "that the other half has removed",
  },
  {
    bug: "two leaders of one term ignore each other forever",
    patches: [
      { file: "core/consensus/message-check.ts", original: "isSilent || mustYield", replacement: "isSilent" },
    ],
    testFile: "./src/core/consensus/consensus-machine.test.ts",
    testName: "lead the same term",
  },
  {
    bug: "a sole voter discards its log for a second leader of its term",
    patches: [
      {
        file: "core/consensus/message-check.ts",
        original: " && raft.tracker.voters.length > 1",
        replacement: "",
      },
    ],
    testFile: "./src/core/consensus/consensus-machine.test.ts",
    testName: "a sole voter keeps its log",
  },
  {
    bug: "a new leader ignores the winning epoch in its uncommitted entries",
    patches: [
      {
        file: "core/bootstrap/recovery/outdated-state.ts",
        original: "outranks(newest, living)",
        replacement: "false",
      },
    ],
    testFile: "./src/core/bootstrap/recovery/machine.test.ts",
    testName: "unless its log has a winning epoch",
  },
  {
    bug: "a cohort wins over one that has yielded to a third, and undoes a deletion",
    patches: [
      {
        file: "core/bootstrap/recovery/lineage-merge.ts",
        original: "isOvertaken || member === undefined",
        replacement: "member === undefined",
      },
    ],
    testFile: "./src/core/bootstrap/recovery/machine.test.ts",
    testName: "yielded to a third one",
  },
  {
    bug: "a cohort keeps yielding to one that has yielded to a third",
    patches: [
      {
        file: "core/bootstrap/recovery/lineage-merge.ts",
        original: "if (isOvertaken) this.merge(group, living);",
        replacement: "",
      },
    ],
    testFile: "./src/core/bootstrap/recovery/machine.test.ts",
    testName: "yielded to a third one",
  },
  {
    bug: "verification reports damage for cohorts that were created in the same millisecond",
    patches: [
      {
        file: "model/history/verify-export.ts",
        original: "if (areCreatedAtOnce(branches))",
        replacement: "if (false)",
      },
    ],
    testFile: "./src/cli/deployments/verify/verify-events.test.ts",
    testName: "created the deployment at the same time",
  },
];
