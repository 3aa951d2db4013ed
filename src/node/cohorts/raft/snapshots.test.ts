import { expect, test } from "bun:test";
import { running } from "../../../core/cohort/testing/harness.ts";
import { defined } from "../../../model/assert.ts";
import { Snapshots } from "./snapshots.ts";

test("a snapshot covers the entries after the last command, because one of them may add a learner", () => {
  const cohort = running().machine;
  const { index } = defined(cohort.state, "the cohort's state");
  const inputs: unknown[] = [];
  const snapshots = new Snapshots(
    {
      cohort,
      consensusLane: { feed: (input) => inputs.push(input) },
      cohortLane: { feedWith: (make) => make() },
    },
    { entriesPerSnapshot: 1_000, appliedIndex: index },
  );
  snapshots.applied([{ kind: "normal", term: 1, index: index + 1, data: new Uint8Array() }]);
  snapshots.take();
  expect(inputs).toMatchObject([{ kind: "snapshot-taken", index: index + 1 }]);
});
