/** Bugs after a voter's disk was restored from a snapshot. */
import type { Regression } from "./regression.ts";

const testFile = "./sim/cohorts/restored-voter.test.ts";

function row(bug: string, testName: string, file: string, original: string, replacement: string): Regression {
  return { bug, patches: [{ file, original, replacement }], testFile, testName };
}

export const restoredVoters: readonly Regression[] = [
  {
    bug: "two former voters elect a second leader before their first scan",
    patches: [
      {
        file: "core/bootstrap/recovery/leftover-scanner.ts",
        original: '=== "ask-leader" ? this.#judge(member, living)',
        replacement: '=== "ask-leader" ? this.#next()',
      },
    ],
    testFile: "./sim/cohorts/restored-voter.test.ts",
    testName: "a restored former voter and one that was off",
  },
  row(
    "a restored voter repeats a term, and its learner mixes two logs",
    "mixes no logs",
    "node/cohorts/cohort-member.ts",
    "termRng: createRng(~options.seed),",
    "",
  ),
  row(
    "a restored sole voter erases its learner's later writes",
    "keeps the last write",
    "node/cohorts/raft/sole-voter-check.ts",
    "if (!isLonger && !lacksAny(committed, own)) return false;",
    "return false;",
  ),
  row(
    "a sole voter that is restored as a learner waits for its own learner",
    "when it was the learner",
    "core/bootstrap/recovery/quorum-recovery.ts",
    "commitIndex !== undefined",
    "false",
  ),
  row(
    "a restored sole voter accepts a write before it has asked its learner",
    "keeps the last write",
    "node/cohorts/cohort-member.ts",
    "mayLead && this.#isSoleVoter",
    "false",
  ),
  row(
    "a restarted learner cannot prove that its last entry is committed",
    "keeps the last write",
    "node/cohorts/cohort-member.ts",
    'command.actor === "user"',
    "false",
  ),
  row(
    "a restored voter's own writes are discarded without a conflict",
    "own writes become a conflict",
    "core/cohort/lineages/discarded-changes.ts",
    "if (count === 0) return;",
    "return;",
  ),
  row(
    "a restored voter and a lagging one outvote a third that is up",
    "do not outvote",
    "core/consensus/raft.ts",
    "withdrawIfOutdated(raft, message);",
    "",
  ),
  row(
    "an election ends before the rejection of the intact voter arrives",
    "do not outvote",
    "node/cohorts/cohort-member.ts",
    "lateVoteTicks: 3,",
    "",
  ),
  row(
    "a node with only a promise starts no recovery of a forgotten cohort",
    "no disk has a log of",
    "node/promises/reporter.ts",
    "unknownCount >= voters.length / 2",
    "false",
  ),
  row(
    "an exclusive replica keeps its old token after an automatic recovery",
    "recovers by itself from its learner",
    "node/bootstrap/recover-cohort.ts",
    "isAutomatic && usesLeases(kept)",
    "false",
  ),
  row(
    "a fence, a version and a token are issued again after a lost entry",
    "fences, versions and tokens rise",
    "core/cohort/log/apply.ts",
    "change.gap !== undefined",
    "false",
  ),
  row(
    "a store loses the writes that only its quarantined voter has",
    "is quarantined",
    "core/bootstrap/recovery/quorum-recovery.ts",
    "isQuarantined === true",
    "false",
  ),
  {
    bug: "a starting agent recovers a cohort whose log it has not loaded yet",
    patches: [
      {
        file: "node/cohorts/cohort-members.ts",
        original: "#isLoaded = false",
        replacement: "#isLoaded = true",
      },
    ],
    testFile: "./sim/cohorts/slow-start.test.ts",
    testName: "slow to load",
  },
  row(
    "a watch stays stale after the only node returns with an older disk",
    "a watch follows",
    "core/watch/watched-deployment.ts",
    " || this.#isLost(had)",
    "",
  ),
  row(
    "a cohort with one lost and one emptied voter advises only a retry",
    "one lost and one emptied voter",
    "node/cohorts/routing/no-leader.ts",
    "if (down.length === 0) return retry;",
    "return retry;",
  ),
  row(
    "a recovery and then its leader both wait for the lease of a planned restart (seed 502)",
    "waits only once for the lease",
    "node/bootstrap/recover-cohort.ts",
    "withDefaultLeases(released)",
    "released",
  ),
];
