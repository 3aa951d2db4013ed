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

test("each name of an index has a row, and they are one record again in any order", () => {
  const record = index(entry("db"), entry("mail"), entry("web"));
  const rows = rowsOf(record);
  expect(rows.map((row) => row.key)).toEqual([`index:${key}:db`, `index:${key}:mail`, `index:${key}:web`]);
  expect(joinRows(rows.map((row) => row.record).toReversed())).toEqual([record]);
});

test("an index in one row, as format 1 has it, is joined with newer rows beside it", () => {
  const rows = [index(entry("db"), entry("web")), index(entry("mail")), index(entry("web", 2))];
  expect(joinRows(rows)).toEqual([index(entry("db"), entry("mail"), entry("web", 2))]);
});
