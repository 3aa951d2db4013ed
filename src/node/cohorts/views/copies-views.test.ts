/** Tests what a user reads about a record of copies: the view, its diagnosis and their text. */
import { expect, test } from "bun:test";
import { Harness, specOf } from "../../../core/cohort/testing/harness.ts";
import { formatBriefCopies, formatCopies } from "../../../format/copies-status.ts";
import { problemFacts } from "../../../format/deployment-status.ts";
import { defined } from "../../../model/assert.ts";
import { copiesProblems } from "../../../model/problems/copies-diagnosis.ts";
import type { SlotCopies } from "../../../model/storage/replication.ts";
import { copiesField } from "./copies-views.ts";

const generation = { lineage: "x", number: 1 };
const alone = { generation, stored: generation, primary: "b", current: ["b"], outdated: [] };
const syncing = { ...alone, secondary: "c" };
const paired = { ...syncing, current: ["b", "c"] };

/** The replica runs on b. The leader chose a as a secondary at time 0. */
function shown(record: SlotCopies, { nowMs = 0, isRunning = true } = {}): string {
  const cohort = new Harness(["a", "b", "c"], specOf(1), ["a", "b", "c"]);
  cohort.lead().offers({ a: 0, b: 1, c: 0 }).promiseAll();
  const base = defined(cohort.machine.state, "a state");
  const chosen = { ...defined(base.history[0], "an event"), kind: "copies", node: "a", atMs: 0 };
  const state = {
    ...base,
    copies: new Map([[0, record]]),
    history: [chosen],
    ...(isRunning ? {} : { promises: new Map() }),
  };
  const { copies = [] } = copiesField(
    state,
    { source: "steward", node: "a", index: 1 },
    { nameOf: String, isUp: () => true },
  );
  const view = { copies, desired: 1, replicas: [] };
  const facts = problemFacts(state.spec, copiesProblems("shop/web", view, nowMs));
  return [
    formatBriefCopies(copies),
    ...formatCopies({ ...view, name: "db" }, nowMs),
    ...facts.map((fact) => fact.join(": ")),
  ].join("\n");
}

test.each([alone, syncing, paired])(
  "warnings, failed growth and a failed comparison each show once (%#)",
  (record) => {
    const troubled = {
      ...record,
      problem: "the volume cannot grow: no space",
      warnings: [
        { kind: "slow", message: "c is slow" },
        { kind: "full", message: "no inode is free" },
      ],
      verification: { round: 1, endedMs: 0, error: "I/O error" },
    };
    expect(shown(troubled).match(/^problem: .*|.*no space.*/gm)).toEqual([
      "problem: c is slow (replica 0 on b)",
      "problem: no inode is free (replica 0 on b)",
      "problem: the volume cannot grow: no space (replica 0 on b)",
      "problem: the copies could not be compared: I/O error (replica 0 on b)",
    ]);
    expect(shown(troubled, { isRunning: false })).not.toMatch(/slow|inode/);
  },
);

test("failed growth does not hide why no node has a second copy", () => {
  const text = shown({ ...alone, problem: "the volume cannot grow: a; b", placementProblem: "no node fits" });
  expect(text).toContain("problem: one current copy: no node fits (");
});

test("copies with different histories show what each holds, and neither is syncing", () => {
  const text = shown({
    ...syncing,
    difference: { kind: "history", nodes: ["b", "c"], restoredMs: 1_000, laterMs: 60_000 },
  });
  expect(text).toStartWith("b+c(outdated)");
  expect(text).toMatch(
    /problem: .*have split.*only c has the writes from .*00:00:01 UTC until at least .*00:01:00 UTC/,
  );
  expect(text).toMatch(/next: .*verify shop\/web --keep b; .*--keep c/);
});

test("a copy with differing blocks is syncing unless its resync is refused", () => {
  const difference = { kind: "blocks", nodes: ["b", "c"], bytes: 1, files: [] } as const;
  expect(shown({ ...syncing, difference })).toStartWith("b+c(syncing)");
  expect(shown({ ...syncing, difference, problem: "both copies are kept" })).toStartWith("b+c(outdated)");
});

test("an unusable last copy points to the repair, and no copy is syncing", () => {
  const text = shown({ ...syncing, failure: "bad superblock" });
  expect(text).toStartWith("b+c(outdated)");
  expect(text).toMatch(/"Repair an image".* muster volume verify shop\/web --keep b/);
});

test("a third copy needs attention only if its sync has a lasting problem", () => {
  const moving = { ...paired, secondary: "a" };
  expect(shown(moving, { nowMs: 60_000 })).toMatch(/^b\+c\+a\(syncing\)\n.*$/);
  const stuck = { ...moving, problem: "no space" };
  expect(shown(stuck)).toContain("in progress: the new copy on a");
  expect(shown(stuck, { nowMs: 60_000 })).toContain(
    "problem: the new copy on a is not current yet: no space",
  );
});
