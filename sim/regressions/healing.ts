/** Bugs at the moment when a partition heals, and in the lookups and wake-ups that follow a cohort's end. */
import type { Regression } from "./regression.ts";

const merge = "core/bootstrap/recovery/lineage-merge.ts";
const rule = "core/bootstrap/recovery/kept-quorum.ts";
const peers = "node/cohorts/liveness/group-peers.ts";

function row(bug: string, file: string, original: string, replacement: string, testName: string): Regression {
  return {
    bug,
    patches: [{ file, original, replacement }],
    testFile: "./sim/cohorts/healing.test.ts",
    testName,
  };
}

export const healing: readonly Regression[] = [
  row(
    "a deletion or an epoch is lost with the leader that had yet to publish it",
    "core/bootstrap/recovery/leftovers.ts",
    "if (!isLeaderless || living === undefined) return false;",
    "if (!isLeaderless || living !== null) return false;",
    "before it has published",
  ),
  row(
    "a follower takes a stalled leader for none, and yields to the minority",
    "node/cohorts/routing/poll-voters.ts",
    "(await kept) !== undefined",
    "false",
    "wins over a deletion on",
  ),
  row(
    "the last voter of the side with the quorum waits in vain for its leader",
    merge,
    "return this.#recoverAbove(round);",
    "return again();",
    "stays away for good",
  ),
  row(
    "a voter that was off during the merge brings the deleted deployment back",
    merge,
    "member?.hasHadLeader === false",
    "false",
    "was off during the merge",
  ),
  row(
    "a follower gives up just before its stalled leader counts as dead",
    rule,
    "quorumMemoryMs = 60_000",
    "quorumMemoryMs = 30_000",
    "the leader stalls for 45 s",
  ),
  row(
    "a new deployment refuses for good the deletion that its predecessor has merged (seed 784344192)",
    "node/bootstrap/propose.ts",
    " || isRepeatAfterDeletion(response.value.error)",
    "",
    "the winner's predecessor has merged",
  ),
  row(
    "a member that has found its leader during the handover is dropped",
    merge,
    "first?.isLeaderless === true",
    "false",
    "losing side reports its own writes",
  ),
  row(
    "a side without a change of the spec loses its cohort when its leader stalls",
    rule,
    "absence === undefined ||",
    "absence === undefined || true ||",
    "keeps its history and its replicas",
  ),
  row(
    "a restart makes the only voter yield to the minority",
    rule,
    "isChanged && ancestor.isComplete === true",
    "false",
    "only it has changed the spec",
  ),
  row(
    "an old change of returning voters replaces the survivor's later one",
    rule,
    " && ancestor.isComplete === true",
    "",
    "after a real outage",
  ),
  row(
    "requests follow the minority's record as a partition heals",
    "node/requests/deployments/look-up.ts",
    "return ancestor === undefined ?",
    "return true ?",
    "never cut off",
  ),
  row(
    "a member takes an entry for safe that its leader never synced",
    "node/cohorts/raft/surviving-state.ts",
    "branchOf(state).specVersion > committedVersion",
    "false",
    "only a follower has stored",
  ),
  row(
    "a follower that has not learned of a commit yields to a deletion",
    "node/bootstrap/ancestors.ts",
    "newestOf(member) ?? state",
    "state",
    "wins over a deletion on",
  ),
  {
    bug: "a merge drops a held update silently",
    patches: [
      {
        file: "node/bootstrap/recovery-queries.ts",
        original: "if (request.winner !== undefined) reportUnmerged",
        replacement: "if (false) reportUnmerged",
      },
    ],
    testFile: "./sim/cohorts/open-conflicts.test.ts",
    testName: "waits for a dependency",
  },
  {
    bug: "a change that was never committed wins over the survivor's later one",
    patches: [{ file: rule, original: "isComplete && isUnchanged", replacement: "isComplete" }],
    testFile: "./sim/cohorts/returning-voters.test.ts",
    testName: "never committed",
  },
  {
    bug: "the creator of a document publishes the record of a concurrent creation",
    patches: [
      {
        file: "node/documents/document-writes.ts",
        original: "record.founder === peers.self",
        replacement: "record.founder !== peers.self",
      },
    ],
    testFile: "./sim/storage/documents.test.ts",
    testName: "one of two concurrent writers wins",
  },
  {
    bug: "a quiesced follower that missed the end of its group keeps its state for good",
    patches: [{ file: peers, original: "this.#wakeAll(this.#ids);", replacement: "" }],
    testFile: "./sim/cohorts/missed-wake-up.test.ts",
    testName: "missed a deletion",
  },
  {
    bug: "a quiesced follower that missed its removal keeps its state for good",
    patches: [{ file: peers, original: "!ids.has(id)", replacement: "false" }],
    testFile: "./sim/cohorts/missed-wake-up.test.ts",
    testName: "missed its own removal",
  },
];
