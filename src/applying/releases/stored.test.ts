import { expect, test } from "bun:test";
import type { ReleaseOutcome } from "../../model/deployment/release.ts";
import { combined, defaultTarget } from "./stored.ts";

test.each<[string, number, [outcome: ReleaseOutcome, undoTo?: number][]]>([
  ["a replaced release", 1, [["succeeded"], ["replaced"]]],
  ["only replaced releases", 2, [["replaced"], ["replaced"]]],
  ["an unfinished undo", 3, [["succeeded"], ["succeeded"], ["replaced", 1]]],
  ["an unfinished undo of an undo", 4, [["succeeded"], ["succeeded"], ["succeeded", 1], ["replaced", 2]]],
  ["an unfinished undo to a failed release", 1, [["succeeded"], ["failed"], ["failed"], ["replaced", 2]]],
])("the undo of a release that follows %s returns to release %d", (_name, target, earlier) => {
  const history = [...earlier, ["in-progress", undefined] as const].map(([outcome, undoTo], at) => ({
    number: at + 1,
    atMs: 0,
    outcome,
    undoTo,
    ...combined([]),
  }));
  expect(defaultTarget(history)).toBe(target);
});
