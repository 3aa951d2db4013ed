import { expect, test } from "bun:test";
import type { Step } from "./decide.ts";
import { Notes, problemAfterMs } from "./notes.ts";

const obstacle = { message: "blocked" };

/** Returns, for each step, whether the host is a problem after it. The steps are `problemAfterMs` apart. */
function problemsAfter(steps: readonly Step[], notes = new Notes([], 0)): readonly boolean[] {
  return steps.map((step, index) => {
    notes.update(new Map([["a", step]]), index * problemAfterMs);
    return notes.isProblem("a");
  });
}

test("a first order is not a problem, even after a long expected wait", () => {
  const waiting = { obstacle, isExpected: true } as const;
  expect(problemsAfter([{ action: "look" }, waiting, waiting, { action: "blind" }, {}])).not.toContain(true);
});

test("a lasting failure stays a problem through all retries, until the certificate is issued", () => {
  const steps: Step[] = [
    { obstacle },
    { obstacle },
    { action: "look" },
    { isExpected: true },
    { action: "order" },
    {},
  ];
  expect(problemsAfter(steps)).toEqual([false, true, true, true, true, false]);
});

test("a problem carries over to the next lock holder", () => {
  const notes = new Notes([["a", { ...obstacle, isProblem: true }]], 0);
  expect(problemsAfter([{ action: "look" }, { obstacle }], notes)).toEqual([true, true]);
});
