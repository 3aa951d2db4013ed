/**
 * Muster's extension keys (`x-muster-*`) in a Compose file. Docker ignores every key that begins with `x-`,
 * so this module warns about misspelled ones.
 */
import { describe } from "../../validation/check.ts";
import { nearest } from "../../validation/nearest.ts";
import { writtenOf } from "../services/programs.ts";
import type { Report } from "./report.ts";
import { isExtension, memberOf, withMember, type MapTree, type Tree } from "./tree.ts";

const prefix = "x-muster-";
/** Names that work both as `x-muster-NAME` and as `x-NAME`. New keys get only the long form. */
const shortNames = ["api", "hosts", "programs"];
const names = [...shortNames, "copies", "job", "scale", "schedule", "storage", "sync-every", "vm", "warm"];
const shortKeys = shortNames.map((name) => `x-${name}`);
const longKeys = names.map((name) => `${prefix}${name}`);
const ownKeys = [...shortKeys, ...longKeys];

/**
 * Returns the service with long keys renamed to short ones (`x-muster-hosts` to `x-hosts`), so that later
 * code looks for one spelling only.
 */
export function withShortKeys(service: Tree, report: Report): Tree {
  if (service.kind !== "map") return service;
  let result = service;
  for (const name of shortNames) {
    const [short, long] = [memberOf(service, `x-${name}`), service.entries.get(`${prefix}${name}`)];
    if (long === undefined) continue;
    if (short !== undefined && !Bun.deepEquals(writtenOf(short), writtenOf(long.value)))
      report.refuse(long.key, `${prefix}${name} and x-${name} are the same setting, but differ: remove one`);
    result = withMember(withMember(result, `${prefix}${name}`, undefined), `x-${name}`, long);
  }
  return result;
}

/**
 * Returns the Muster extension key that `key` is probably a misspelling of. Examples of such misspellings are
 * `x-host`, `x-Hosts`, `x_hosts`, `x-schedule` and `x-mutser-job`.
 */
export function suggestExtensionKey(key: string): string | undefined {
  const [, first = "", rest] = /^(?:x[-_.])?([^-_.]+)(?:[-_.](.+))?$/.exec(key.toLowerCase()) ?? [];
  const isPrefixed = rest !== undefined && nearest(first, ["muster"]) !== undefined;
  if (rest !== undefined && !isPrefixed) return undefined;
  // A key without `muster` in it may belong to another tool: `x-app` is no typo of `x-api`. Such a key
  // matches only the exact name, in singular or plural.
  const name = isPrefixed
    ? nearest(rest, names)
    : names.find((one) => one.replace(/s$/, "") === first.replace(/s$/, ""));
  return name === undefined ? undefined : `${prefix}${name}`;
}

/** Warns about each `x-` key that looks like one of Muster's but has no effect. */
export function noteIgnoredExtensions(file: MapTree, report: Report): void {
  const services = memberOf(file, "services");
  for (const [key, { key: at, value }] of file.entries)
    if (key.startsWith(prefix) && !isMergedInto(services, value)) report.note(at, misplaced(key));
  for (const { value: service } of entriesOf(services).values()) noteInService(service, report);
}

function noteInService(service: Tree, report: Report): void {
  for (const [key, { key: at }] of entriesOf(service)) {
    if (!isExtension(key) || ownKeys.includes(key)) continue;
    const suggestion = suggestExtensionKey(key);
    if (suggestion !== undefined) report.note(at, `${describe(key)} is ignored; did you mean ${suggestion}?`);
    else if (/^x-muster(?![a-z])/i.test(key))
      report.note(at, `${describe(key)} is ignored: Muster's keys are ${longKeys.join(", ")}`);
  }
  for (const [key, { key: at }] of entriesOf(memberOf(service, "deploy")))
    if (isExtension(key) && suggestExtensionKey(key) !== undefined) report.note(at, misplaced(key));
}

function entriesOf(tree: Tree | undefined): MapTree["entries"] {
  return tree?.kind === "map" ? tree.entries : new Map();
}

function misplaced(key: string): string {
  return `${describe(key)} is ignored here: Muster reads its x- keys only directly below a service`;
}

/**
 * Returns whether the top-level value `anchored` may be a YAML anchor that services use: it is a string, or
 * one of its values appears in a service.
 */
function isMergedInto(services: Tree | undefined, anchored: Tree): boolean {
  const used = new Set(leavesOf(services));
  return anchored.kind === "text" || leavesOf(anchored).some((leaf) => used.has(leaf));
}

function leavesOf(tree: Tree | undefined): readonly string[] {
  if (tree?.kind === "list") return tree.items.flatMap(leavesOf);
  if (tree?.kind === "map") return [...tree.entries.values()].flatMap(({ value }) => leavesOf(value));
  return tree === undefined ? [] : [`${tree.at.offset} ${tree.at.source.name}`];
}
