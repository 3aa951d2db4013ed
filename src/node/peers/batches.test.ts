import { expect, test } from "bun:test";
import type { Clock } from "../../ports/clock.ts";
import { inBatches } from "./batches.ts";

const clock: Clock = {
  now: () => performance.now(),
  wallMs: () => Date.now(),
  at(when, callback) {
    const timer = setTimeout(callback, when - performance.now());
    return () => clearTimeout(timer);
  },
};

test("available items are batched in order, without waiting for more", async () => {
  async function* items(): AsyncGenerator<number> {
    for (const item of [1, 2, 3, 4, 5, 6, 7]) yield item;
    await new Promise<void>((resolve) => clock.at(clock.now() + 20, resolve));
    yield 8;
  }
  const batches: (readonly number[])[] = [];
  for await (const batch of inBatches(items(), { clock, max: 5 })) batches.push(batch);
  expect(batches.flat()).toEqual([1, 2, 3, 4, 5, 6, 7, 8]);
  expect(batches[0]).toEqual([1, 2, 3, 4, 5]);
  expect(batches.at(-1)).toEqual([8]);
});

test("an error is thrown after the items that preceded it", async () => {
  async function* items(): AsyncGenerator<string> {
    yield "a";
    throw new Error("broken");
  }
  const seen: (readonly string[])[] = [];
  const reading = (async () => {
    for await (const batch of inBatches(items(), { clock, max: 5 })) seen.push(batch);
  })();
  await expect(reading).rejects.toThrow("broken");
  await reading.catch(() => undefined);
  expect(seen).toEqual([["a"]]);
});

test("the source is closed when the reader stops", async () => {
  let isStopped = false;
  async function* items(): AsyncGenerator<number> {
    try {
      for (let i = 0; ; i++) yield i;
    } finally {
      isStopped = true;
    }
  }
  for await (const _batch of inBatches(items(), { clock, max: 5 })) break;
  await new Promise<void>((resolve) => clock.at(clock.now(), resolve));
  expect(isStopped).toBe(true);
});
