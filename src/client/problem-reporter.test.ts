import { expect, test } from "bun:test";
import { waitFor } from "../../test/wait-for.ts";
import { ProblemError } from "../model/problems/problem.ts";
import { problemLimits } from "../model/problems/reported-problems.ts";
import { ProblemReporter, type ProgramProblem } from "./problem-reporter.ts";

const disk = { id: "disk", message: "the disk is full" };

/** Returns a reporter whose agent refuses the first `refusals` requests. */
function harness(renewMs: number, refusals = 0) {
  const sent: (readonly ProgramProblem[])[] = [];
  const lines: string[] = [];
  const end = new AbortController();
  const reportProblems = async ({ problems }: { problems: readonly ProgramProblem[] }) => {
    if (sent.push(problems) <= refusals) throw new ProblemError({ code: "not-found", message: "no route" });
    return { isShown: true };
  };
  const options = { signal: end.signal, renewMs, log: (line: string) => void lines.push(line) };
  const reporter = new ProblemReporter({ reportProblems }, options);
  return { reporter, sent, lines, [Symbol.dispose]: () => end.abort() };
}

test("the first list is sent even when it is empty, and then only the newest change", async () => {
  using test = harness(3_600_000);
  for (const problems of [[], [{ ...disk, message: "passing" }], [disk], [disk]])
    test.reporter.report(problems);
  await waitFor("the second request arrives", () => test.sent.length === 2);
  test.reporter.report([disk]);
  expect(test.sent).toEqual([[], [disk]]);
});

test("a list is renewed, also after refusals, which are logged once", async () => {
  using test = harness(1, 3);
  test.reporter.report([disk]);
  await waitFor("renewals", () => test.sent.length > 5);
  expect(test.lines).toEqual(["the agent refuses problem reports: no route"]);
});

test("long texts are truncated, long ids stay distinct, and excess problems are merged into one", () => {
  using test = harness(3_600_000);
  const many = Array.from({ length: 20 }, (_, at) => ({
    id: `${"x".repeat(200)}${at}`,
    message: "y".repeat(1_000),
    next: "",
  }));
  test.reporter.report(many);
  const [sent = []] = test.sent;
  expect(new Set(sent.map(({ id }) => id)).size).toBe(problemLimits.count);
  expect(Math.max(...sent.map(({ id }) => id.length))).toBe(problemLimits.id);
  expect(sent[0]).toEqual({ id: expect.any(String), message: `${"y".repeat(497)}...` });
  expect(sent.at(-1)?.message).toStartWith("5 more problems: ");
});
