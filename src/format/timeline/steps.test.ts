import { expect, test } from "bun:test";
import type { HistoryEvent } from "../../model/cohort/event.ts";
import { formatStep } from "./steps.ts";

test.each([
  ["copies", 0, "its copy is now the primary", "replica 0 on n2: its copy is now the primary"],
  ["copies", undefined, "its copy of replica 0 is current", "n2: its copy of replica 0 is current"],
  [
    "moving",
    undefined,
    "replica 0 moves here once this copy is current",
    "replica 0 moves to n2 once that copy is current",
  ],
])("a step about copies names its machine: %s, %p, %s", (kind, replica, cause, shown) => {
  expect(
    formatStep({ kind, replica, cause, node: "id", deployment: "shop/db" } as HistoryEvent, () => "n2"),
  ).toBe(shown);
});
