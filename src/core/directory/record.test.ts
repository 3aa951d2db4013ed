import { expect, test } from "bun:test";
import * as fc from "fast-check";
import * as v from "valibot";
import { nearestIds } from "./nearest-nodes.ts";
import { recordSchema } from "./kinds/record-schema.ts";
import { recordKinds } from "./kinds/table.ts";
import { isChangedBy, mergeRecords, validateRecord, recordHash, type DirectoryRecord } from "./record.ts";
import { anyRecord } from "./testing/any-records.ts";

const key = "0123456789abcdef0123456789abcdef";

for (const kind of recordKinds) {
  const record = anyRecord({ kind, key });

  test(`${kind}: a record passes its schema, and isChangedBy is true exactly when merging changes the hash`, async () => {
    await fc.assert(
      fc.property(record, record, (a, b) => {
        expect(v.parse(recordSchema, a)).toEqual(a);
        expect(validateRecord(a)).toBeUndefined();
        expect(recordHash(a) === recordHash(b)).toBe(Bun.deepEquals(a, b));
        expect(isChangedBy(a, b)).toBe(recordHash(mergeRecords(a, b)) !== recordHash(a));
      }),
      { numRuns: 200 },
    );
  });

  test(`${kind}: merging is commutative, associative and idempotent`, async () => {
    const equal = (a: DirectoryRecord, b: DirectoryRecord): void => {
      expect(a).toEqual(b);
      expect(recordHash(a)).toBe(recordHash(b));
    };
    await fc.assert(
      fc.property(record, record, record, (a, b, c) => {
        equal(mergeRecords(a, b), mergeRecords(b, a));
        equal(mergeRecords(mergeRecords(a, b), c), mergeRecords(a, mergeRecords(b, c)));
        equal(mergeRecords(a, a), a);
        equal(mergeRecords(mergeRecords(a, b), b), mergeRecords(a, b));
      }),
      { numRuns: 2_000 },
    );
  });
}

test("of two creations in one epoch, the one that saw more nodes wins, then the lower node ID, regardless of version", () => {
  const cohortRecord = {
    deployment: key,
    namespace: "shop",
    name: "web",
    epoch: 1,
    version: 1,
    voters: [],
    deleted: false,
  };
  const low = {
    kind: "charter",
    key,
    entries: [{ ...cohortRecord, group: `${key}.1.c0000001`, founder: "a".repeat(32) }],
  } as const;
  const high = {
    kind: "charter",
    key,
    entries: [
      { ...cohortRecord, group: `${key}.1.c0000000`, founder: "b".repeat(32), version: 9, deleted: true },
    ],
  } as const;
  expect(mergeRecords(high, low)).toEqual(low);
  expect(mergeRecords(low, high)).toEqual(low);
  const wide = { ...high, entries: [{ ...high.entries[0], group: `${key}.1.b0000000` }] } as const;
  expect(mergeRecords(low, wide)).toEqual(wide);
  expect(mergeRecords(wide, low)).toEqual(wide);
});

test("a tombstone removes an entry only if its version is greater", () => {
  const entry = { name: "web", id: key, epoch: 1, version: 5, lineage: "a", isPresent: true };
  const index = (version: number, isPresent: boolean): DirectoryRecord => ({
    kind: "index",
    key,
    entries: [{ ...entry, version, isPresent }],
  });
  expect(mergeRecords(index(5, true), index(6, false))).toEqual(index(6, false));
  expect(mergeRecords(index(5, true), index(4, false))).toEqual(index(5, true));
});

test("a tombstone from a losing lineage does not remove an entry", () => {
  const entry = { name: "web", id: key, epoch: 1, version: 1, lineage: "a", isPresent: true };
  const winner: DirectoryRecord = { kind: "index", key, entries: [entry] };
  const loser: DirectoryRecord = {
    kind: "index",
    key,
    entries: [{ ...entry, version: 7, lineage: "b", isPresent: false }],
  };
  expect(mergeRecords(winner, loser)).toEqual(winner);
});

test("the hash does not depend on the order of fields", () => {
  const facts = { deployment: key, namespace: "shop", name: "web", group: "g", epoch: 1, version: 1 };
  const rest = { founder: key, voters: [key], deleted: false };
  const a: DirectoryRecord = { kind: "charter", key, entries: [{ ...facts, ...rest }] };
  const b: DirectoryRecord = { kind: "charter", key, entries: [{ ...rest, ...facts }] };
  expect(recordHash(a)).toBe(recordHash(b));
});

test.each([
  [{ kind: "index", key: "short", entries: [] } as const, "the key is not 32 hex digits"],
  [{ kind: "index", key, entries: [] } as const, "a directory record must have at least one entry"],
])("an invalid record is rejected with a reason", (record, reason) => {
  expect(validateRecord(record)).toBe(reason);
});

test("the nearest ids by the trie are the nearest by XOR", async () => {
  const hex = fc.stringMatching(/^[0-9a-f]{32}$/);
  await fc.assert(
    fc.property(
      hex,
      fc.uniqueArray(hex, { maxLength: 40 }),
      fc.integer({ min: 0, max: 8 }),
      (target, ids, count) => {
        const distance = (other: string): bigint => BigInt(`0x${other}`) ^ BigInt(`0x${target}`);
        const expected = ids.toSorted((a, b) => (distance(a) < distance(b) ? -1 : 1)).slice(0, count);
        expect(nearestIds(target, ids.toSorted(), count)).toEqual(expected);
      },
    ),
    { numRuns: 500 },
  );
});

test("putting the initial entry again does not overwrite a later version", () => {
  const entry = { name: "shop", id: key, epoch: 0, lineage: "", isPresent: true };
  const indexOf = (version: number): DirectoryRecord => ({
    kind: "index",
    key,
    entries: [{ ...entry, version }],
  });
  expect(isChangedBy(indexOf(1), indexOf(0))).toBe(false);
  expect(mergeRecords(indexOf(0), indexOf(1))).toEqual(indexOf(1));
  expect(mergeRecords(indexOf(1), indexOf(0))).toEqual(indexOf(1));
});

test("a record has the same hash in every release", () => {
  const entry = { id: key, epoch: 1, version: 2, lineage: "0123abcd", isPresent: true };
  const entries = ["a", "b"].map((name) => ({ ...entry, name }));
  expect(recordHash({ kind: "index", key, entries })).toBe("388ebb2a82f61140");
});
