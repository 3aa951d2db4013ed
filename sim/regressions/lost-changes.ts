/** Bugs that discard an acknowledged change without a conflict. */
import type { Regression } from "./regression.ts";

const testFile = "./sim/cohorts/lost-changes.test.ts";

export const lostChanges: readonly Regression[] = [
  {
    bug: "a pause that loses to a deletion raises no warning",
    patches: [
      {
        file: "node/bootstrap/unmerged-changes.ts",
        original: ': actor === "user" &&',
        replacement: ": false &&",
      },
    ],
    testFile: "./sim/cohorts/open-conflicts.test.ts",
    testName: "only if the deletion has missed it",
  },
  {
    bug: "a deletion that loses a merge after a minute leaves no conflict",
    patches: [
      {
        file: "core/cohort/lineages/declared-state.ts",
        original: "winner.deleted || !isSameOrSuccessor(tombstone, winner)",
        replacement: "true",
      },
    ],
    testFile,
    testName: "after its members are gone",
  },
  {
    bug: "a cohort that is being deleted swallows another lineage's change",
    patches: [
      {
        file: "node/requests/peers/handlers.ts",
        original: "change.declared?.isDeleted === false",
        replacement: "false",
      },
    ],
    testFile,
    testName: "during its deletion",
  },
  {
    bug: "a deletion silently discards a change that its voters have not applied yet",
    patches: [
      {
        file: "core/bootstrap/recovery/lineage-merge.ts",
        original: "here.member?.newest ?? here.member?.applied",
        replacement: "here.member?.applied",
      },
    ],
    testFile,
    testName: "had not applied at a power cut",
  },
  {
    bug: "an acknowledged creation is rolled back without a warning",
    patches: [
      {
        file: "node/bootstrap/late-bootstrap.ts",
        original: "record.ancestry === undefined",
        replacement: "false",
      },
    ],
    testFile,
    testName: "rolled back after its acknowledgement",
  },
  {
    bug: "the members of a document that was deleted as lost keep it forever",
    patches: [
      {
        file: "core/bootstrap/recovery/leftover-scanner.ts",
        original: 'state?.status === "active"',
        replacement: "false",
      },
    ],
    testFile,
    testName: "deleted the document as lost",
  },
  {
    bug: "a cohort yields forever to a creation that has been deleted",
    patches: [
      {
        file: "core/bootstrap/recovery/lineage-merge.ts",
        original: "isRecovered || (holding.deleted",
        replacement: "isRecovered || (false",
      },
    ],
    testFile,
    testName: "has begun to yield continues",
  },
  {
    bug: "a lagging voter brings back a deployment that both sides have deleted",
    patches: [
      { file: "core/bootstrap/recovery/lineage-merge.ts", original: " && !mayBeDeleted", replacement: "" },
    ],
    testFile,
    testName: "missed its quorum's deletion",
  },
  {
    bug: "an interrupted creation is discarded without a conflict if the winner has the same template",
    patches: [
      {
        file: "model/cohort/conflict.ts",
        original: "canonicalJson(spec)",
        replacement: "canonicalJson(spec.template)",
      },
    ],
    testFile: "./sim/cohorts/lost-changes.test.ts",
    testName: "a creation that is rolled back after its acknowledgement",
  },
  {
    bug: "the interrupted creation of a large document is discarded without a conflict (seed 122500031)",
    patches: [
      {
        file: "model/cohort/conflict.ts",
        original: "canonicalJson(spec)",
        replacement: "canonicalJson(spec.replicas)",
      },
    ],
    testFile,
    testName: "the interrupted creation of a large document",
  },
  {
    bug: "a creation loses to the tombstone of a concurrent first creation without a warning (seed 122701959)",
    patches: [
      {
        file: "node/bootstrap/unmerged-changes.ts",
        original: "isSeriesKnown(winner)",
        replacement: "winner.series !== undefined",
      },
    ],
    testFile,
    testName: "with an empty log is reported",
  },
  {
    bug: "a deletion is forgotten when its tombstone loses to a concurrent creation (seed 122702537)",
    patches: [
      { file: "node/bootstrap/late-deletion.ts", original: "[loser, ...earlier]", replacement: "[loser]" },
    ],
    testFile,
    testName: "a deletion reaches an isolated lineage",
  },
];
