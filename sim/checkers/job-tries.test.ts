import { expect, test } from "bun:test";
import { checkSingleTry } from "./job-tries.ts";

test.each([
  ["", "ok", 1, 1, 1],
  ["", "failed", 1, 1, 0],
  ["no container started", "lost", 1, 0, 0],
  ["2 containers started", "ok", 1, 2, 2],
  ["one container started", "ended", 0, 1, 0],
  ["1 containers succeeded", "lost", 1, 1, 1],
  ["0 containers succeeded", "ok", 1, 1, 0],
] as const)("fault %j for a run that is %s", (words, result, tries, starts, successes) => {
  const faults = checkSingleTry({ result, tries }, { starts, successes });
  expect(faults).toEqual(words === "" ? [] : [expect.stringContaining(words)]);
});
