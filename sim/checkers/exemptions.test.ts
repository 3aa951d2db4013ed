/** Tests that the manual allows every exemption, and that the checkers have no others. */
import { expect, test } from "bun:test";
import { code, isTest, textOf } from "../../test/tree.ts";
import { exemptions, isExempt, takeUsedExemptions, type Exemption } from "./exemptions.ts";

const sources = code.filter(
  (path) => /^sim\/(checkers|workloads|replication|years|backups)\//.test(path) && !isTest(path),
);
const checkers = sources.filter((path) => path !== "sim/checkers/exemptions.ts");

/** The "voided by" cell of each row, by the row's first cell. Links are reduced to their text. */
const voidedCells = new Map(
  textOf("docs/reference/guarantees.md")
    .replaceAll(/\[([^\]]*)\]\([^)]*\)/g, "$1")
    .split("\n")
    .map((line) => line.split("|").map((cell) => cell.trim()))
    .map(([, state, , voidedBy]) => [state, voidedBy]),
);

function isAllowed(exemption: Exemption): boolean {
  return voidedCells.get(exemption.row)?.includes(exemption.voidedBy) === true;
}

test("each exemption names a row of the guarantees, and words that void that row's promise", () => {
  expect(Object.entries(exemptions).filter(([, exemption]) => !isAllowed(exemption))).toEqual([]);
});

test("an unknown row, or words from another cell, allow nothing", () => {
  expect(isAllowed({ row: "Weather", voidedBy: "Silent damage" })).toBe(false);
  expect(isAllowed({ row: "Store values", voidedBy: "Silent damage" })).toBe(false);
  expect(isAllowed({ row: "Store values", voidedBy: "linearizable" })).toBe(false);
});

test("each exemption is used, and each use names its exemption in place", () => {
  const uses = checkers.flatMap((path) => [...textOf(path).matchAll(/\bisExempt\(\s*("[^"]*"|[^,]*)/g)]);
  expect(new Set(uses.map(([, name]) => name))).toEqual(
    new Set(Object.keys(exemptions).map((name) => `"${name}"`)),
  );
});

test("no checker drops violations without an exemption", () => {
  const dropping =
    /\b(violations|problems|failures)\b[\s?[\])]*\.(filter|splice|slice|pop|shift|delete|clear|length = )[^;]*/g;
  const found = checkers.flatMap((path) =>
    [...textOf(path).matchAll(dropping)].map(([statement]) => `${path}: ${statement}`),
  );
  expect(found.filter((statement) => !statement.includes("isExempt("))).toEqual([]);
});

test("no checker speaks of an exception without using an exemption", () => {
  const words = /exempt|excus|tolerat(?:ed|es)|forgiv|known fault|do(?:es)? not apply|\/\/ (?:Skip|Ignore)/i;
  expect(
    checkers.filter((path) => words.test(textOf(path)) && !textOf(path).includes("exemptions.ts")),
  ).toEqual([]);
});

test("only an exemption that applies counts as used, until it is taken", () => {
  takeUsedExemptions();
  expect([isExempt("damaged copy", false), isExempt("no second restore", true)]).toEqual([false, true]);
  expect(takeUsedExemptions()).toEqual(["no second restore"]);
  expect(takeUsedExemptions()).toEqual([]);
});
