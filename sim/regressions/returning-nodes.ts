/** Bugs of nodes that return after a partition, a stalled disk or a restore. */
import type { Regression } from "./regression.ts";

const member = "node/cohorts/cohort-member.ts";
const stalledLeader = "./sim/cohorts/stalled-leader.test.ts";
const returningNode = "./sim/scheduling/returning-node.test.ts";

export const returningNodes: readonly Regression[] = [
  {
    bug: "a restored sole voter overwrites the entries of the voters that joined later",
    patches: [{ file: member, original: "this.#soleVoterCheck?.allows(node) ?? true", replacement: "true" }],
    testFile: "./sim/cohorts/former-sole-voter.test.ts",
    testName: "a former sole voter overwrites no entry",
  },
  {
    bug: "a former sole voter that restarts with a full disk discards its intact log",
    patches: [
      {
        file: "node/cohorts/raft/sole-voter-check.ts",
        original: " && this.#ports.isElected()",
        replacement: "",
      },
    ],
    testFile: "./sim/cohorts/former-sole-voter.test.ts",
    testName: "keeps its intact log",
  },
  {
    bug: "a leader with a stalled disk exports outdated metrics",
    patches: [{ file: "node/requests/fleet-requests.ts", original: "!isStalledLeader", replacement: "true" }],
    testFile: stalledLeader,
    testName: "exports no outdated metrics",
  },
  {
    bug: "a node that is cordoned during a short partition loses its everywhere replica (seed 266086895)",
    patches: [
      {
        file: "core/cohort/scheduling/everywhere.ts",
        original: '"promised" && !isLost(node)',
        replacement: '"promised" && fleet.suspect.has(node)',
      },
    ],
    testFile: "./src/core/cohort/scheduling/everywhere.test.ts",
    testName: "a cordoned node gets its slot back",
    isNameGenerated: true,
  },
  {
    bug: "a joining node takes the slot of an absent node's everywhere replica",
    patches: [
      { file: "core/cohort/scheduling/everywhere.ts", original: " || elsewhere.has(slot)", replacement: "" },
    ],
    testFile: returningNode,
    testName: "the slot of an isolated node",
  },
  {
    bug: "a joining node takes the slot of the last absent everywhere replica (seed 122000480)",
    patches: [
      { file: "core/cohort/scheduling/everywhere.ts", original: " && isFree(slot)", replacement: "" },
    ],
    testFile: "./src/core/cohort/scheduling/everywhere.test.ts",
    testName: "even if all eligible nodes were lost",
  },
  {
    bug: "the leader awards a returning node's slot again before that node has reported its replica",
    patches: [
      {
        file: "core/cohort/scheduling/reinstatement.ts",
        original: "this.#candidates : going",
        replacement: "going : going",
      },
    ],
    testFile: returningNode,
    testName: "whose report is late",
  },
  {
    bug: "a leader whose disk recovers serves a read before it has stepped down",
    patches: [{ file: member, original: " && this.status().leader === this.#options.self", replacement: "" }],
    testFile: stalledLeader,
    testName: "at the moment when its disk recovers",
  },
  {
    bug: "the leader writes entries without end when the last node of an everywhere deployment is drained",
    patches: [
      {
        file: "core/cohort/scheduling/everywhere.ts",
        original: "!leaving.has(slot) && isFree(slot)",
        replacement: "true",
      },
    ],
    testFile: "./sim/scheduling/everywhere.test.ts",
    testName: "its last node",
  },
  {
    bug: "an everywhere replica starts with an empty volume on a node that has become eligible again",
    patches: [
      {
        file: "core/cohort/scheduling/scheduler.ts",
        original: "!awaitsOwnSlot(step.state, node)",
        replacement: "true",
      },
    ],
    testFile: "./sim/scheduling/everywhere.test.ts",
    testName: "returns to its volume",
  },
  {
    bug: "a new voter that lags during a voter change counts as rolled back, and starts a recovery",
    patches: [
      { file: "core/bootstrap/recovery/lost-voters.ts", original: "!areIncoming && ", replacement: "" },
    ],
    testFile: "./src/core/bootstrap/recovery/machine.test.ts",
    testName: "new voters that only lag",
  },
  {
    bug: "a restored sole voter passes for current because its log has grown in isolation",
    patches: [
      {
        file: "node/cohorts/raft/sole-voter-check.ts",
        original: "lacksAddedVoter(own, theirs, commitIndex)",
        replacement: "false",
      },
    ],
    testFile: "./sim/cohorts/former-sole-voter.test.ts",
    testName: "after its log has grown in isolation",
  },
  {
    bug: "a restarted node behind NAT takes its previous run for the original, and shuts down",
    patches: [
      {
        file: "node/fleet/membership/clone-detector.ts",
        original: "!this.#mayBeFromPreviousRun(other)",
        replacement: "true",
      },
    ],
    testFile: "./src/node/fleet/membership/clone-detector.test.ts",
    testName: "delayed checks of the previous agent run",
  },
];
