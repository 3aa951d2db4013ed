import { expect, test } from "bun:test";
import { ProblemError, withUnknownOutcome, type Problem } from "../../model/problems/problem.ts";
import { isCausedByCommit } from "./errors.ts";

test("an error with an unknown outcome does not count as a rejection of the commit", () => {
  const problem: Problem = { code: "conflict", message: "web was deleted during the request" };
  expect(isCausedByCommit(new ProblemError(problem))).toBe(true);
  expect(isCausedByCommit(new ProblemError(withUnknownOutcome(problem)))).toBe(false);
});
