import { expect, test } from "bun:test";
import * as fc from "fast-check";
import type { IndexEntry } from "../core/directory/kinds/deployment-index.ts";
import { compareText } from "../core/directory/kinds/kind.ts";
import { mergeRecords, type DirectoryRecord, type RecordRef } from "../core/directory/record.ts";
import { anyRecord } from "../core/directory/testing/any-records.ts";
import { defined } from "../model/assert.ts";
import type { CohortRecord } from "../model/cohort/cohort-record.ts";
import { deploymentIdOf, namespaceKeyOf, volumeIdOf } from "../wire/encoding/digest.ts";
import { newFormOf, type OldRecord } from "./directory-records.ts";
import { oldFormOf } from "./testing/old-form.ts";

const namespacesRef = { kind: "namespaces", key: namespaceKeyOf("") } as const;

// The merge rules of 0.1.0. They are released, so do not update them when the production code changes.

function cohortRecordText(cohortRecord: CohortRecord): string {
  return JSON.stringify(Object.entries(cohortRecord).sort(([a], [b]) => compareText(a, b)));
}

/** Compares deployment records that have no ancestry or declaration. */
function compareCohortRecords(a: CohortRecord, b: CohortRecord): number {
  return (
    a.epoch - b.epoch ||
    compareText(b.group.at(-8) ?? "", a.group.at(-8) ?? "") ||
    compareText(b.founder, a.founder) ||
    compareText(b.group, a.group) ||
    Number(a.deleted) - Number(b.deleted) ||
    a.version - b.version ||
    compareText(cohortRecordText(a), cohortRecordText(b))
  );
}

function compareEntries(a: IndexEntry, b: IndexEntry): number {
  if (a.epoch !== b.epoch) return a.epoch - b.epoch;
  if (a.lineage !== b.lineage) return compareText(b.lineage, a.lineage);
  if (a.version !== b.version) return a.version - b.version;
  if (a.isPresent !== b.isPresent) return a.isPresent ? -1 : 1;
  return compareText(b.id, a.id);
}

function mergeOld(a: OldRecord, b: OldRecord): OldRecord {
  if (a.kind === "charter" && b.kind === "charter")
    return compareCohortRecords(a.charter, b.charter) >= 0 ? a : b;
  const all = [a, b].flatMap((record) => (record.kind === "index" ? record.entries : []));
  const winners = new Map(all.toSorted(compareEntries).map((entry) => [entry.name, entry]));
  return {
    kind: "index",
    key: a.key,
    entries: [...winners.values()].sort((x, y) => compareText(x.name, y.name)),
  };
}

const old = (record: DirectoryRecord): OldRecord => defined(oldFormOf(record), "an old form");

const refs: readonly RecordRef[] = [
  { kind: "charter", key: deploymentIdOf("shop", "web") },
  { kind: "index", key: namespaceKeyOf("shop") },
  namespacesRef,
  { kind: "data-places", key: "d".repeat(32) },
  { kind: "volume-home", key: volumeIdOf("shop/data") },
];

for (const ref of refs) {
  // Only fleets with partial views have index entries with `names`, and no earlier release joins such a fleet.
  const record = anyRecord(ref).filter(({ entries }) => entries.every((entry) => !("names" in entry)));

  test(`${ref.kind}: both forms are equivalent, and merge as the old form does in 0.1.0`, async () => {
    await fc.assert(
      fc.property(record, record, (a, b) => {
        expect(newFormOf(old(a))).toEqual(a);
        expect(newFormOf(a)).toBe(a);
        expect(old(mergeRecords(a, b))).toEqual(mergeOld(old(a), old(b)));
        expect(mergeRecords(newFormOf(old(b)), a)).toEqual(mergeRecords(a, b));
      }),
      { seed: 3, numRuns: 500 },
    );
  });
}

test("records written by 0.1.0 keep their meaning", () => {
  const node = "a".repeat(32);
  const entry = { id: node, epoch: 0, version: 0, lineage: "", isPresent: true };
  const entriesOf = (key: string, one: IndexEntry) =>
    newFormOf({ kind: "index", key, entries: [one] }).entries;
  expect(
    [0, 1, 2].flatMap((version): readonly object[] =>
      entriesOf(namespacesRef.key, { ...entry, name: "shop", version }),
    ),
  ).toEqual([
    { name: "shop", isOpen: true, reopenings: 0 },
    { name: "shop", isOpen: false, reopenings: 0 },
    { name: "shop", isOpen: true, reopenings: 1 },
  ]);
  expect(entriesOf(node, { ...entry, name: `2@${node}`, epoch: 1_700 })).toEqual([
    { node, replica: 2, atMs: 1_700, isGone: false },
  ]);
  const key = volumeIdOf("shop/data");
  const names = { deployment: key, namespace: "shop", name: "data", group: `${key}.1.caaaaaaa` };
  const locationOf = (version: number, deleted: boolean) =>
    newFormOf({
      kind: "charter",
      key,
      charter: { ...names, epoch: 1, version, founder: node, voters: [node], deleted },
    }).entries[0];
  const location = { volume: "shop/data", node, epoch: 1, reach: 3 };
  expect([locationOf(1, false), locationOf(2, false), locationOf(2, true), locationOf(3, true)]).toEqual([
    { ...location, isMade: false, isGivenUp: false },
    { ...location, isMade: true, isGivenUp: false },
    { ...location, isMade: false, isGivenUp: true },
    { ...location, isMade: true, isGivenUp: true },
  ]);
});
