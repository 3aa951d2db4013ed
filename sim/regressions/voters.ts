/** Bugs that left a cohort without enough voters to elect a leader. */
import type { Regression } from "./regression.ts";

export const voters: readonly Regression[] = [
  {
    bug: "votes on slow links never outlast the short timeout after a leader's death (seed 233235086)",
    patches: [
      { file: "core/consensus/raft-state.ts", original: " && this.timedOutVotes < 2", replacement: "" },
    ],
    testFile: "./src/core/consensus/consensus-machine.test.ts",
    testName: "although a round trip takes",
  },
  {
    bug: "a leaving node relies on voters whose disks are full",
    patches: [
      {
        file: "node/cohorts/handover.ts",
        original: "withEffectiveStatus(fleet.member(node), peers.self)",
        replacement: "fleet.member(node)",
      },
    ],
    testFile: "./sim/cohorts/electability.test.ts",
    testName: "have full disks",
  },
  {
    bug: "a cohort shrinks to voters that do not have its log",
    patches: [
      {
        file: "core/cohort/voters.ts",
        original: "!isLeavingFleet(fleet, node) && caughtUp.has(node)",
        replacement: "!isLeavingFleet(fleet, node)",
      },
    ],
    testFile: "./src/core/cohort/voters.test.ts",
    testName: "shrinking keeps caught-up voters",
  },
  {
    bug: "the leader tracks the progress of learners only",
    patches: [
      { file: "node/cohorts/raft/member-progress.ts", original: "...conf.voters, ", replacement: "" },
    ],
    testFile: "./sim/fleet/leaving.test.ts",
    testName: "two of three nodes leave in turn",
  },
  {
    bug: "a change of members makes the leader forget which voters have its log",
    patches: [
      { file: "core/cohort/leader/voter-controller.ts", original: "...config.voters, ", replacement: "" },
    ],
    testFile: "./sim/cohorts/electability.test.ts",
    testName: "that has grown",
  },
  {
    bug: "a bootstrap node revokes its creation after it has been elected leader",
    patches: [
      {
        file: "node/bootstrap/bootstrap-node.ts",
        original: "isElected: (group) =>",
        replacement: "isElected: (group) => false &&",
      },
    ],
    testFile: "./sim/cohorts/electability.test.ts",
    testName: "has been elected leader",
  },
];
