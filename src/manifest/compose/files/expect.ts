/** Type checks for Compose values. Each reports an error and returns an empty result if the type is wrong. */
import { describe } from "../../validation/check.ts";
import { nearest } from "../../validation/nearest.ts";
import { ownKeys, suggestExtensionKey } from "./extension-keys.ts";
import { keysOf, namedValues } from "./merge.ts";
import { suggestKey } from "../services/key-suggestions.ts";
import type { Report } from "./report.ts";
import { isExtension, formatKind, writtenText, type MapTree, type TextTree, type Tree } from "./tree.ts";

/** Returns a string value. An empty value gives undefined without an error. */
export function expectText(tree: Tree | undefined, what: string, report: Report): TextTree | undefined {
  if (tree?.kind === "text") return tree;
  if (tree !== undefined && tree.kind !== "nothing")
    report.refuse(tree.at, `expected ${what}, found ${formatKind(tree)}`);
  return undefined;
}

export function expectFlag(tree: Tree | undefined, report: Report): boolean | undefined {
  const text = expectText(tree, "true or false", report);
  if (text === undefined) return undefined;
  if (/^(true|yes|on|y|1)$/i.test(text.value)) return true;
  if (!/^(false|no|off|n|0)$/i.test(text.value))
    report.refuse(text.at, `${describe(writtenText(text))} is neither true nor false`);
  return false;
}

/** Returns the items of a list. With `orText`, a single string counts as a list of one. */
export function expectList(
  tree: Tree | undefined,
  what: string,
  report: Report,
  { orText = false }: { readonly orText?: boolean } = {},
): readonly Tree[] {
  if (tree === undefined || tree.kind === "nothing") return [];
  if (tree.kind === "list") return tree.items;
  if (tree.kind === "text" && orText) return [tree];
  report.refuse(tree.at, `expected a list of ${what}, found ${formatKind(tree)}`);
  return [];
}

export function expectTexts(
  tree: Tree | undefined,
  what: string,
  report: Report,
  options: { readonly orText?: boolean } = {},
): readonly TextTree[] {
  return expectList(tree, what, report, options).flatMap(
    (item) => expectText(item, "a string", report) ?? [],
  );
}

/** Returns a map, and reports keys that are neither in `known` nor `x-` extensions. */
export function expectMap(
  tree: Tree | undefined,
  known: readonly string[],
  report: Report,
): MapTree | undefined {
  if (tree === undefined || tree.kind === "nothing") return undefined;
  if (tree.kind === "map") return withKnownKeys(tree, known, report);
  report.refuse(tree.at, `expected a map, found ${formatKind(tree)}`);
  return undefined;
}

export function withKnownKeys(map: MapTree, known: readonly string[], report: Report): MapTree {
  for (const [name, { key }] of map.entries) {
    if (known.includes(name) || isExtension(name)) continue;
    // Only a service, whose known keys include `x-api`, can have all of Muster's `x-` keys.
    const extension = suggestExtensionKey(name);
    const fits = known.includes("x-api") ? ownKeys : known;
    const own = fits.includes(extension ?? "") ? extension : undefined;
    const suggestion = suggestKey(name, known) ?? own ?? nearest(name, known);
    const next = suggestion === undefined ? "custom keys must begin with x-" : `did you mean ${suggestion}?`;
    report.refuse(key, `unknown Compose key ${describe(name)}; ${next}`);
  }
  return map;
}

/** Reads `{A: b}` or `[A=b]`. Each value is a string or empty. */
export function expectNamed(
  tree: Tree | undefined,
  report: Report,
): readonly (readonly [name: string, value: TextTree | undefined, from: Tree])[] {
  if (tree === undefined || tree.kind === "nothing") return [];
  if (tree.kind === "text") {
    report.refuse(tree.at, "expected a map, or a list of NAME=value, found a string");
    return [];
  }
  const mapItem = tree.kind === "list" ? tree.items.find(({ kind }) => kind === "map") : undefined;
  if (mapItem !== undefined) {
    report.refuse(
      mapItem.at,
      "this mixes list and map syntax: write - NAME=value, or NAME: value without the -",
    );
    return [];
  }
  const map = tree.kind === "list" ? namedValues(tree) : tree;
  return [...map.entries].map(([name, { value }]) => [name, expectText(value, "a string", report), value]);
}

/** Reads `[a, b]` or `{a: ..., b: ...}` as a map. */
export function expectKeys(tree: Tree | undefined, what: string, report: Report): MapTree["entries"] {
  if (tree === undefined || tree.kind === "nothing") return new Map();
  if (tree.kind !== "text") return (tree.kind === "list" ? keysOf(tree) : tree).entries;
  report.refuse(tree.at, `expected a list or a map of ${what}, found a string`);
  return new Map();
}

/** Warns about unknown keys in a map whose keys earlier releases did not check. */
export function noteUnknownKeys(tree: Tree | undefined, known: readonly string[], report: Report): void {
  for (const [name, { key }] of tree?.kind === "map" ? tree.entries : [])
    if (!known.includes(name) && !isExtension(name))
      report.note(key, `the unknown key ${describe(name)} is ignored; the keys here are ${known.join(", ")}`);
}

/** Adds a remark for each of `keys` that the map has. Only for keys that no running service depends on. */
export function remarkIgnored(
  tree: Tree | undefined,
  keys: readonly string[],
  why: string,
  report: Report,
): void {
  for (const key of keys) {
    const entry = tree?.kind === "map" ? tree.entries.get(key) : undefined;
    if (entry !== undefined) report.remark(entry.key, `${key} is ignored: ${why}`);
  }
}
