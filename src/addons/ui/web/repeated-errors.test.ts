import { expect, test } from "bun:test";
import { withoutRepeatedError, withoutRepeatedErrors } from "./repeated-errors.ts";

const error = "readiness probe failed: exited with 1: wget: connection refused";
const problem = `not ready: ${error} (replica 0 on n2)`;

test.each([
  [`replica 0 is not ready: ${error}`, "replica 0 is not ready (see the error above)"],
  [`replica 0 is not ready: ${error} (3 times)`, "replica 0 is not ready (see the error above) (3 times)"],
  [`failed: not ready after 9 s: ${error}`, "failed: not ready after 9 s (see the error above)"],
  ["not ready: readiness probe failed: exited with 2: another error", undefined],
  ["declared: not ready", undefined],
])("below a problem, %s becomes %s", (text, shortened) => {
  expect(withoutRepeatedError(text, [problem])).toBe(shortened ?? text);
});

test("the first of two problems with one error keeps the error", () => {
  expect(withoutRepeatedErrors([{ what: `version 4 failed: ${error}` }, { what: problem }])).toEqual([
    { what: `version 4 failed: ${error}` },
    { what: "not ready (see the error above) (replica 0 on n2)" },
  ]);
});
