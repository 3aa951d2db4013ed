import { expect, test } from "bun:test";
import { Rounds } from "./rounds.ts";

test("callers that join during a round share the next round", async () => {
  const started: PromiseWithResolvers<void>[] = [];
  const rounds = new Rounds(() => {
    const round = Promise.withResolvers<void>();
    started.push(round);
    return round.promise;
  });
  const first = [rounds.join(), rounds.join()];
  await Promise.resolve();
  expect(started).toHaveLength(1);
  const outcomes: string[] = [];
  const late = [1, 2, 3].map(() => rounds.join().then(() => outcomes.push("late")));
  started[0]?.reject(new Error("the disk broke"));
  const ends = await Promise.allSettled(first);
  expect(ends.map(({ status }) => status)).toEqual(["rejected", "rejected"]);
  // A failed round affects neither the next round nor the callers waiting for it.
  expect(outcomes).toEqual([]);
  expect(started).toHaveLength(2);
  started[1]?.resolve();
  await Promise.all(late);
  expect(started).toHaveLength(2);
});
