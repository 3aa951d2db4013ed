import { expect, test } from "bun:test";
import type { Diagnostic } from "../../kubernetes/object.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { errorResponse, warningLimits, withWarnings } from "./responses.ts";

const note = (message: string): Diagnostic => ({
  severity: "note",
  object: { kind: "Pod", name: "a" },
  path: ["spec"],
  message,
});
const headerOf = (diagnostics: readonly Diagnostic[]): string =>
  withWarnings(new Response(), diagnostics).headers.get("warning") ?? "";

test("a Warning header escapes quotes, line breaks and other characters outside ASCII", () => {
  expect(headerOf([note('"a"\r\n\u202e')])).toBe(String.raw`299 - "pod/a: spec: \"a\"\\u000d\\u000a\\u202e"`);
});

test("many notes are cut and counted, and do not displace a warning", () => {
  const notes = Array.from({ length: 100 }, (_, index) => note(`${index} ${"x".repeat(2_000)}`));
  const header = headerOf([...notes, { ...note("not enforced"), severity: "warning" }]);
  expect(header).toMatch(/^299 - "pod\/a: spec: not enforced".*"\d+ more; /);
  expect(header.length).toBeLessThan(warningLimits.bytes + 200);
});

test.each(["changed", "not-found", "too-many-requests"] as const)(
  "the error %s with an unknown outcome is neither a refusal nor marked for retry",
  (code) => {
    const error = new ProblemError({ code, message: "refused", isOutcomeUnknown: true });
    const { status, headers } = errorResponse(error, new Request("http://muster", { method: "PUT" }));
    expect([status, headers.has("retry-after")]).toEqual([503, false]);
  },
);

test("without a quorum, only a read is marked for retry", () => {
  const error = new ProblemError({ code: "no-quorum", message: "no quorum" });
  const responses = ["GET", "POST"].map((method) =>
    errorResponse(error, new Request("http://muster", { method })),
  );
  expect(responses.map(({ status, headers }) => [status, headers.has("retry-after")])).toEqual([
    [503, true],
    [503, false],
  ]);
});
