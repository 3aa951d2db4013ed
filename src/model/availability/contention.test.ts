import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { mayCrowdOut, type Amounts, type Rival } from "./contention.ts";

/** Tries every assignment of the rivals to the machines. */
function hasCover(spares: readonly Amounts[], [rival, ...others]: readonly Rival[]): boolean {
  if (rival === undefined) return spares.every((spare) => spare.some((amount) => amount < 0));
  const after = (spare: Amounts): Amounts =>
    spare.map((amount, kind) => (rival.conflicts ? -1 : amount - (rival.uses[kind] ?? 0)));
  return (
    hasCover(spares, others) ||
    spares.some((spare, at) => rival.reaches[at] && hasCover(spares.with(at, after(spare)), others))
  );
}

test("the bounds and the search agree with a trial of all assignments", async () => {
  const amounts = fc.tuple(fc.nat(9), fc.nat(9));
  const mostly = fc.nat(5).map((roll) => roll > 0);
  const rival = fc.record({
    uses: amounts,
    conflicts: mostly.map((is) => !is),
    reaches: fc.tuple(mostly, mostly, mostly),
  });
  await fc.assert(
    fc.property(fc.array(amounts, { maxLength: 3 }), fc.array(rival, { maxLength: 5 }), (spares, rivals) => {
      expect(mayCrowdOut(spares, rivals)).toBe(hasCover(spares, rivals));
    }),
    { seed: 1, numRuns: 2_000 },
  );
});

test("the answer for many rivals of one size is exact", () => {
  const rivals = (length: number): readonly Rival[] =>
    Array.from({ length }, () => ({ uses: [10], conflicts: false, reaches: [true, true] }));
  expect(mayCrowdOut([[495], [495]], rivals(99))).toBe(false);
  expect(mayCrowdOut([[495], [495]], rivals(100))).toBe(true);
});
