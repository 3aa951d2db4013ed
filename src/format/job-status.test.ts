import { expect, test } from "bun:test";
import { formatUntilDue } from "./job-status.ts";

test("a due time in the past is shown as overdue", () => {
  expect(formatUntilDue(180_000, 0)).toBe("in 3m");
  expect(formatUntilDue(0, 1_000)).toBe("in 0s");
  expect(formatUntilDue(0, 180_000)).toBe("overdue by 3m");
});
