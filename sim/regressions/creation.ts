/** Bugs in the creation of a cohort: claims, interrupted creations, and witnesses. */
import type { Regression } from "./regression.ts";

export const creation: readonly Regression[] = [
  {
    bug: "a slow lookup makes every claim late, so a new cohort never gets a leader (seed 244256611)",
    patches: [
      {
        file: "node/fleet/directory/directory.ts",
        original:
          "    const route = discovery.isPartial ? await routeTo(this.#ports, ref.key) : undefined;\n    const requestedAt = clock.now();",
        replacement:
          "const requestedAt = clock.now(); const route = discovery.isPartial ? await routeTo(this.#ports, ref.key) : undefined;",
      },
    ],
    testFile: "./sim/fleet/high-latency.test.ts",
    testName: "a slow lookup does not count",
  },
  {
    bug: "a directory node grants a second claim, so a later creation replaces an acknowledged one",
    patches: [
      {
        file: "core/directory/claims.ts",
        original: "first !== undefined && first.endsAt > now",
        replacement: "false",
      },
    ],
    testFile: "./src/core/directory/simulation.test.ts",
    testName: "only one of several concurrent claims",
  },
  {
    bug: "a directory node grants a claim although it has a rival's published record",
    patches: [{ file: "core/directory/claims.ts", original: " || isRival(held, record)", replacement: "" }],
    testFile: "./src/core/directory/claims.test.ts",
    testName: "has a rival's published record",
  },
  {
    bug: "a bootstrap node publishes its cohort although a rival's claim came first",
    patches: [
      {
        file: "core/bootstrap/machine.ts",
        original: "if (claim?.record.group === record.group) {",
        replacement: "if (claim !== undefined) {",
      },
    ],
    testFile: "./src/core/bootstrap/machine.test.ts",
    testName: "is refused if another record wins",
  },
  {
    bug: "two reserved creations keep renewing their claims, and block each other (seed 904223134)",
    patches: [
      { file: "core/bootstrap/machine.ts", original: "now + this.#options.claimMs +", replacement: "now +" },
    ],
    testFile: "./src/core/bootstrap/rival-leaders.test.ts",
    testName: "has 3 of five claims",
    isNameGenerated: true,
  },
  {
    bug: "a voter deletes a losing creation only after a delay, so a crash lets that creation win",
    patches: [
      {
        file: "core/bootstrap/voter.ts",
        original: "if (this.#acceptsRollback)",
        replacement: "if (this.#acceptsRollback && now >= (this.#makeAt ?? now))",
      },
    ],
    testFile: "./src/core/bootstrap/voter.test.ts",
    testName: "deletes the state immediately",
  },
  {
    bug: "the leader of an unconfirmed creation accepts writes before it has asked the directory",
    patches: [
      {
        file: "node/cohorts/raft/member-role.ts",
        original: "isConfirmed(member.standing)",
        replacement: "true",
      },
    ],
    testFile: "./src/node/cohorts/cohort-member.test.ts",
    testName: "elected after an unconfirmed bootstrap",
  },
  {
    bug: "an interrupted creation resumes without a claim, and replaces a deployment that was accepted since",
    patches: [
      {
        file: "node/bootstrap/recovery.ts",
        original: "if (isUntouched(member.standing))",
        replacement: "if (false)",
      },
    ],
    testFile: "./sim/cohorts/bootstrap.test.ts",
    testName: "an unacknowledged creation yields",
  },
  {
    bug: "a voter drops a creation on which an elected leader relies",
    patches: [{ file: "core/bootstrap/voter.ts", original: "!hasVoted ||", replacement: "true ||" }],
    testFile: "./src/core/bootstrap/voter.test.ts",
    testName: "until it has voted",
  },
  {
    bug: "a voter keeps a creation forever after the other voters have dropped it",
    patches: [
      {
        file: "core/bootstrap/recovery/leftovers.ts",
        original: "isUntouched && strangers",
        replacement: "false && strangers",
      },
    ],
    testFile: "./src/core/bootstrap/recovery/leftovers.test.ts",
    testName: "half of its voters do not know",
  },
  {
    bug: "a creation without a record never gets a leader if one voter lacks it and one is dead (seed 122400153)",
    patches: [
      {
        file: "core/bootstrap/recovery/leftover-scanner.ts",
        original: "strangers > 0 &&",
        replacement: "false &&",
      },
    ],
    testFile: "./sim/cohorts/unfinished-bootstrap.test.ts",
    testName: "dies before it publishes the record",
  },
  {
    bug: "a creation that its bootstrap node has rolled back stays on a voter while another voter is dead",
    patches: [
      {
        file: "core/bootstrap/recovery/leftover-scanner.ts",
        original: "isAbandoned &&",
        replacement: "false &&",
      },
    ],
    testFile: "./sim/cohorts/unfinished-bootstrap.test.ts",
    testName: "has missed a rollback",
  },
  {
    bug: "a voter drops an acknowledged creation if the bootstrap node is restored and a voter is silent (seed 122701128)",
    patches: [
      {
        file: "core/bootstrap/recovery/leftover-scanner.ts",
        original: "this.#quorumRecovery.isDead(node)",
        replacement: "true",
      },
    ],
    testFile: "./sim/cohorts/unfinished-bootstrap.test.ts",
    testName: "restored while a live voter is silent",
  },
  {
    bug: "an acknowledged creation is lost without a warning if the bootstrap node is restored and a voter is dead",
    patches: [
      {
        file: "core/bootstrap/recovery/leftover-scanner.ts",
        original: "if (spec !== undefined)",
        replacement: "if (false)",
      },
    ],
    testFile: "./sim/cohorts/unfinished-bootstrap.test.ts",
    testName: "restored while a voter is dead",
  },
  {
    bug: "a bootstrap node mistakes its own stall for unresponsive directory nodes, and replaces an acknowledged deployment",
    patches: [
      { file: "core/directory/claims.ts", original: "now > pending.endsAt + lateMs", replacement: "false" },
    ],
    testFile: "./src/core/directory/claims.test.ts",
    testName: "reads the queued responses",
  },
  {
    bug: "a claim ignores a record that was published while it waited",
    patches: [
      { file: "core/directory/claims.ts", original: "[...responses, ...news]", replacement: "responses" },
    ],
    testFile: "./src/core/directory/claims.test.ts",
    testName: "the merge winner of two published records",
  },
  {
    bug: "a directory node does not report that the claimed creation is already published",
    patches: [
      { file: "core/directory/claims.ts", original: "isSameCreation(held, record) || ", replacement: "" },
    ],
    testFile: "./src/core/directory/claims.test.ts",
    testName: "the merge winner of two published records",
  },
  {
    bug: "a claim chooses the published record that most directory nodes have, although it loses the merge",
    patches: [
      {
        file: "core/directory/claims.ts",
        original: "published.toSorted(winnerFirst)[0]",
        replacement: "pickWinner(published.map((record) => ({ record, isPublished: false })))",
      },
    ],
    testFile: "./src/core/directory/claims.test.ts",
    testName: "the merge winner of two published records",
  },
  {
    bug: "a voter drops a creation that it knows to be published",
    patches: [
      {
        file: "node/requests/peers/handlers.ts",
        original: "!isPublished || from === peers.self",
        replacement: "true",
      },
    ],
    testFile: "./sim/cohorts/bootstrap.test.ts",
    testName: "ignores the rollback of a creation",
  },
  {
    bug: "an acknowledged cohort yields forever to a creation that its voters have dropped",
    patches: [
      {
        file: "core/bootstrap/recovery/lineage-merge.ts",
        original: "isForgottenBy(responses) ?",
        replacement: "false ?",
      },
    ],
    testFile: "./src/core/bootstrap/recovery/machine.test.ts",
    testName: "wins over a cohort whose voters lost it",
  },
  {
    bug: "new nodes count as witnesses that an exclusive deployment does not exist",
    patches: [{ file: "core/bootstrap/witnesses.ts", original: 'kind !== "new"', replacement: "true" }],
    testFile: "./src/core/bootstrap/machine.test.ts",
    testName: "for an exclusive deployment, witness responses",
  },
  {
    bug: "a new node does not tell the creator of an exclusive deployment that it is new",
    patches: [
      {
        file: "node/requests/peers/handlers.ts",
        original: "ports.membership.newcomer.isNew ?",
        replacement: "false ?",
      },
    ],
    testFile: "./sim/deployments/exclusive.test.ts",
    testName: "if they have reached only each other",
  },
  {
    bug: "a new node counts as a witness once its agent has restarted",
    patches: [
      { file: "node/fleet/membership/newcomer.ts", original: "isFirst || isNoted", replacement: "isFirst" },
    ],
    testFile: "./sim/deployments/exclusive.test.ts",
    testName: "if they have reached only each other",
  },
  {
    bug: "a creation waits for lost witnesses, and its errors name no remedy (seed 122300148)",
    patches: [
      {
        file: "node/cohorts/cohort-member.ts",
        original: "? this.witnessProblem :",
        replacement: "? undefined :",
      },
    ],
    testFile: "./sim/cohorts/interrupted-creation.test.ts",
    testName: "lacks a quorum of witnesses names them",
  },
];
