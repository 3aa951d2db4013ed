import { describe, expect, test } from "bun:test";
import { rounds } from "../test/rounds.ts";
import { regressions } from "./seeds/regressions.ts";
import { storm, type StormResult } from "./workloads/storm.ts";

/** The message of a failed storm says how to see it again. */
function problemsOf({ seed, problems }: StormResult): readonly string[] {
  return problems.length === 0 ? [] : [`bun sim/main.ts --seed ${seed} --trace`, ...problems];
}

describe("seeds that once found something", () => {
  test.each(regressions)("$seed: $broke", async ({ seed }) => {
    expect(problemsOf(await storm({ seed }))).toEqual([]);
  });
});

test.each([2, 3, 5, 8].slice(0, rounds(2, 4)))("seed %d gives the same trace twice", async (seed) => {
  const first = await storm({ seed });
  const second = await storm({ seed });
  expect(second.traceHash).toBe(first.traceHash);
  expect(second).toEqual(first);
});

test("another seed gives another trace", async () => {
  const [first, second] = [await storm({ seed: 2 }), await storm({ seed: 3 })];
  expect(second.traceHash).not.toBe(first.traceHash);
});
