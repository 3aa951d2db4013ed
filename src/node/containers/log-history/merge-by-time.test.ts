import { expect, test } from "bun:test";
import { mergeByTime } from "./merge-by-time.ts";

test("the merge opens only sources that overlap in time, and closes them when the reader stops", async () => {
  let [open, openMax] = [0, 0];
  async function* itemsAt(...times: number[]) {
    openMax = Math.max(openMax, ++open);
    try {
      for (const atMs of times) yield { atMs };
    } finally {
      open -= 1;
    }
  }
  const sources = Array.from({ length: 1_000 }, (_, at) => ({
    firstMs: 2 * at,
    items: itemsAt(2 * at, 2 * at + 3),
  }));
  const times: number[] = [];
  for await (const { atMs } of mergeByTime(sources.toReversed())) if (times.push(atMs) === 900) break;
  expect(times).toEqual([0, ...Array.from({ length: 899 }, (_, at) => at + 2)]);
  expect([open, openMax]).toEqual([0, 2]);
});
