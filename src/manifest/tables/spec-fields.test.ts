import { expect, test } from "bun:test";
import { idleKeys, takenKeys } from "../compose/services/service-keys.ts";
import { notedKeys, refusedFlags, refusedKeys } from "../not-supported.ts";
import { allRows } from "./spec-fields.ts";

const twice = (names: readonly string[]): readonly string[] =>
  names.filter((name, index) => names.indexOf(name) !== index);

test("a name at the top of a manifest is that of one field", () => {
  expect(twice(allRows.map(({ name }) => name))).toEqual([]);
});

test("a key of Compose is either taken, idle, noted or refused", () => {
  const keys = [...takenKeys, ...idleKeys, ...Object.keys(notedKeys), ...Object.keys(refusedKeys)];
  expect(twice(keys)).toEqual([]);
});

test("a flag is either ours, another name of ours, or refused", () => {
  const flags = allRows
    .flatMap((row) => row.flags)
    .flatMap(({ usage, others = {} }) => [...(usage.match(/(?<!\S)-[\w-]+/g) ?? []), ...Object.keys(others)]);
  expect(twice([...flags, ...Object.keys(refusedFlags)])).toEqual([]);
});

test("the flags of one field all set members of it, or none does", () => {
  const mixed = allRows.filter(
    ({ flags }) => new Set(flags.map(({ member }) => member === undefined)).size > 1,
  );
  expect(mixed.map(({ name }) => name)).toEqual([]);
});
