import { expect, test } from "bun:test";
import { supportedKeys } from "../compose/services/service-keys.ts";
import { notedKeys, refusedFlags, refusedKeys } from "../validation/not-supported.ts";
import { allRows } from "./spec-fields.ts";

const twice = (names: readonly string[]): readonly string[] =>
  names.filter((name, index) => names.indexOf(name) !== index);

test("top-level manifest field names are unique", () => {
  expect(twice(allRows.map(({ name }) => name))).toEqual([]);
});

test("each Compose key is in only one of the supported, noted and rejected lists", () => {
  const keys = [...supportedKeys, ...Object.keys(notedKeys), ...Object.keys(refusedKeys)];
  expect(twice(keys)).toEqual([]);
});

test("each flag is in only one of the supported, equivalent and rejected lists", () => {
  const flags = allRows
    .flatMap((row) => row.flags)
    .flatMap(({ usage, others = {} }) => [...(usage.match(/(?<!\S)-[\w-]+/g) ?? []), ...Object.keys(others)]);
  expect(twice([...flags, ...Object.keys(refusedFlags)])).toEqual([]);
});

test("either all flags of a field set a member, or none does", () => {
  const mixed = allRows.filter(
    ({ flags }) => new Set(flags.map(({ member }) => member === undefined)).size > 1,
  );
  expect(mixed.map(({ name }) => name)).toEqual([]);
});
