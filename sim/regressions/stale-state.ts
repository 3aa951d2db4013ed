/** Bugs with outdated leaders, learners, and the promises of cohorts that have ended. */
import type { Regression } from "./regression.ts";

export const staleState: readonly Regression[] = [
  {
    bug: "the scan never finds that a promise belongs to a deposed or deleted cohort",
    patches: [
      {
        file: "core/bootstrap/recovery/leftovers.ts",
        original: "else if (suspects.has(group))",
        replacement: "else if (false)",
      },
    ],
    testFile: "./src/core/bootstrap/recovery/leftovers.test.ts",
    testName: "two consecutive scans",
  },
  {
    bug: "a node that missed a deletion keeps running its replica",
    patches: [
      {
        file: "core/bootstrap/recovery/leftover-scanner.ts",
        original: 'this.#context.emit({ kind: "release", group, reason: causeText("deleted")',
        replacement: 'void ({ kind: "release", group, reason: causeText("deleted")',
      },
    ],
    testFile: "./src/core/bootstrap/recovery/machine.test.ts",
    testName: "releases the promises of a deleted cohort",
  },
  {
    bug: "a node without a cohort member keeps running the replica of a deposed cohort",
    patches: [
      {
        file: "core/bootstrap/recovery/leftover-scanner.ts",
        original: "else if (isDeposed) this.#merger.merge(group, living);",
        replacement: "else if (isDeposed) continue;",
      },
    ],
    testFile: "./src/core/bootstrap/recovery/machine.test.ts",
    testName: "starts the merge of a deposed cohort",
  },
  {
    bug: "a cohort that yields to a deletion does not release its replicas",
    patches: [
      {
        file: "core/bootstrap/recovery/lineage-merge.ts",
        original: "R5).\n    this.#context.emit(",
        replacement: "R5).\n    void (",
      },
    ],
    testFile: "./src/core/bootstrap/recovery/machine.test.ts",
    testName: "yields to a deleted cohort",
  },
  {
    bug: "the stopped promises of a deleted cohort stay in the promise table",
    patches: [
      {
        file: "node/promises/promise-table-driver.ts",
        original: "if (acks.length > 0)",
        replacement: "if (false)",
      },
    ],
    testFile: "./sim/cohorts/stale-promises.test.ts",
    testName: "missed a deletion",
  },
  {
    bug: "a learner trusts an unresponsive leader, and keeps a deleted or deposed cohort forever",
    patches: [
      {
        file: "node/cohorts/cohort-member.ts",
        original: "this.peers.isLeaderUnresponsive",
        replacement: "false",
      },
    ],
    testFile: "./src/node/cohorts/cohort-member.test.ts",
    testName: "a learner counts as leaderless",
  },
  {
    bug: "a learner that is added after the last command never gets a snapshot that includes it",
    patches: [
      {
        file: "node/cohorts/raft/snapshots.ts",
        original: '"snapshot-taken", index,',
        replacement: '"snapshot-taken", index: state.index,',
      },
    ],
    testFile: "./src/node/cohorts/raft/snapshots.test.ts",
    testName: "covers the entries after the last command",
  },
  {
    bug: "a rounding error keeps an unknown node from counting as lost when its timer fires",
    patches: [
      {
        file: "core/cohort/leader/unknown-nodes.ts",
        original: "now >= (this.#lostAt.get(node) ?? Infinity)",
        replacement: "this.#lostAt.has(node) && now - this.since >= 30_000",
      },
      {
        file: "core/cohort/leader/unknown-nodes.ts",
        original: "this.#lostAt.set(node, lostAt);",
        replacement: "if (!this.#lostAt.has(node)) this.since = now; this.#lostAt.set(node, lostAt);",
      },
    ],
    testFile: "./src/core/cohort/machine.test.ts",
    testName: "counts as dead after the grace period",
  },
  {
    bug: "a deposed leader's update lowers the term that a node has recorded for a promise",
    patches: [
      {
        file: "core/supervisor/promises/promise-table.ts",
        original: "cohort.term < known.term || ",
        replacement: "",
      },
    ],
    testFile: "./src/core/supervisor/machine.test.ts",
    testName: "from the leader of an earlier term",
  },
  {
    bug: "a deposed leader releases a promise that its successor has awarded",
    patches: [
      {
        file: "node/requests/peers/handlers.ts",
        original: "unknown.filter((promise) => promiseTable.hasAuthority(cohort, promise))",
        replacement: "unknown",
      },
    ],
    testFile: "./sim/cohorts/stale-promises.test.ts",
    testName: "cannot release a promise",
  },
  {
    bug: "a deposed leader acknowledges a report that its successor has not received",
    patches: [
      {
        file: "node/requests/peers/handlers.ts",
        original: "acked.filter(({ promise }) => promiseTable.hasAuthority(cohort, promise))",
        replacement: "acked",
      },
    ],
    testFile: "./sim/cohorts/stale-promises.test.ts",
    testName: "cannot acknowledge",
  },
  {
    bug: "log indexes are reused in the same epoch after most voters were rolled back",
    patches: [
      {
        file: "node/cohorts/cohort-members.ts",
        original: 'reason === "overruled" && state !== undefined',
        replacement: "false",
      },
    ],
    testFile: "./sim/cohorts/restored-voter.test.ts",
    testName: "mixes no logs",
  },
  {
    bug: "a subscriber requests a delta against the endpoints of an earlier epoch",
    patches: [
      {
        file: "core/endpoints/subscriber.ts",
        original: "{ group, index: reading.index }",
        replacement: "{ group, index: indexOf(watch, group) }",
      },
    ],
    testFile: "./src/core/endpoints/machine.test.ts",
    testName: "a listing of an earlier epoch",
  },
  {
    bug: "a leader with an old disk can never release a replica that was awarded in a later term",
    patches: [
      {
        file: "node/requests/peers/handlers.ts",
        original: "unwanted.length < unknown.length",
        replacement: "false",
      },
    ],
    testFile: "./sim/cohorts/stale-promises.test.ts",
    testName: "starts a new epoch",
  },
];
