import { expect, test } from "bun:test";
import type { IndexEntry } from "./kinds/deployment-index.ts";
import type { DirectoryRecord } from "./record.ts";
import { joinRows, rowsOf } from "./rows.ts";

const key = "0123456789abcdef0123456789abcdef";

function entry(name: string, epoch = 1): IndexEntry {
  return { name, id: "a".repeat(32), epoch, version: 0, lineage: "a", isPresent: true };
}

function index(...entries: readonly IndexEntry[]): DirectoryRecord {
  return { kind: "index", key, entries };
}

test("each index entry gets its own row, and the rows join into the same record in any order", () => {
  const record = index(entry("db"), entry("mail"), entry("web"));
  const rows = rowsOf(record);
  expect(rows.map((row) => row.key)).toEqual([`index:${key}:db`, `index:${key}:mail`, `index:${key}:web`]);
  expect(joinRows(rows.map((row) => row.record).toReversed())).toEqual([record]);
});

test("a single-row index in format 1 is joined with newer per-entry rows", () => {
  const rows = [index(entry("db"), entry("web")), index(entry("mail")), index(entry("web", 2))];
  expect(joinRows(rows)).toEqual([index(entry("db"), entry("mail"), entry("web", 2))]);
});
