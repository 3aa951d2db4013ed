import { expect, test } from "bun:test";
import * as fc from "fast-check";
import {
  divideAmong,
  idAt,
  isInRange,
  nearestOnRing,
  positionOf,
  rangeOfPrefix,
  rangesOfArc,
  ringDistance,
  ringSize,
  shareOf,
  wholeRing,
} from "./ring.ts";

/** Half of the IDs crowd around zero, where the ring wraps around and distances tie. */
const anyId = fc.oneof(fc.bigInt(0n, ringSize - 1n), fc.bigInt(-8n, 8n)).map(idAt);
const anyIds = fc.uniqueArray(anyId, { minLength: 1 }).map((ids) => ids.toSorted());

test("positions and distances wrap around", () => {
  expect([idAt(-1n), idAt(ringSize)]).toEqual([wholeRing.last, wholeRing.first]);
  expect([ringDistance(idAt(-2n), idAt(3n)), ringDistance(idAt(3n), idAt(-2n))]).toEqual([5n, 5n]);
});

test("each digit of a prefix selects a sixteenth", () => {
  expect(["", "a", "a7"].map((prefix) => shareOf(rangeOfPrefix(prefix)))).toEqual([1, 1 / 16, 1 / 256]);
});

test("an arc across zero holds both its ends and nothing beyond them", () => {
  const ranges = rangesOfArc(idAt(-1n), idAt(1n));
  expect([-2n, -1n, 0n, 1n, 2n].filter((at) => ranges.some((one) => isInRange(idAt(at), one)))).toEqual([
    -1n,
    0n,
    1n,
  ]);
});

test("nearestOnRing agrees with sorting by distance", async () => {
  const property = fc.property(anyId, anyIds, fc.nat(12), (key, ids, count) => {
    const distances = (all: Iterable<string>) => Array.from(all, (id) => ringDistance(key, id));
    const sorted = distances(ids).toSorted((a, b) => Number(a - b));
    expect(distances(new Set(nearestOnRing(key, ids, count)))).toEqual(sorted.slice(0, count));
  });
  await fc.assert(property);
});

test("divideAmong gives each ID of a range to its nearest node, exactly once", async () => {
  const property = fc.property(anyId, anyId, anyIds, (a, b, ids) => {
    const range = a < b ? { first: a, last: b } : { first: b, last: a };
    let next = positionOf(range.first);
    for (const [owner, { first, last }] of divideAmong(
      range,
      ids.map((id) => ({ id })),
    )) {
      expect(positionOf(first)).toBe(next);
      expect([first, last].flatMap((key) => nearestOnRing(key, ids, 1))).toEqual([owner.id, owner.id]);
      next = positionOf(last) + 1n;
    }
    expect(next).toBe(positionOf(range.last) + 1n);
  });
  await fc.assert(property);
});
