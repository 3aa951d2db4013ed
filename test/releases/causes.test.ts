/** Freezes the codes and stored texts of causes. `src/model/causes/table.ts` says why they must not change. */
import { expect, test } from "bun:test";
import { join } from "node:path";
import { phrases } from "../../src/model/causes/rows/phrases.ts";
import { causeCodes, rowOf } from "../../src/model/causes/table.ts";
import { readList } from "./releases.ts";

const today = [
  ...causeCodes.flatMap((code) => {
    const { stored, earlier } = rowOf(code);
    return [`${code} = ${stored}`, ...(earlier === undefined ? [] : [`${code} (earlier) = ${earlier}`])];
  }),
  ...Object.entries(phrases).flatMap(([set, choices]) =>
    Object.entries(choices).map(([key, [stored]]) => `${set}.${key} = ${stored}`),
  ),
];
const frozen = await readList(join(import.meta.dir, "causes.txt"));

test("every frozen cause has its code and its stored text", () => {
  const hint = "Histories and other releases rely on these: keep them, and change only the shown text.";
  expect(
    frozen.filter((line) => !today.includes(line)),
    hint,
  ).toEqual([]);
});

test("every cause is frozen", () => {
  expect(
    today.filter((line) => !frozen.includes(line)),
    "Append these to test/releases/causes.txt.",
  ).toEqual([]);
});
