/**
 * Muster's extension keys (`x-muster-*`) in a Compose file. Docker ignores every key that begins with `x-`,
 * so this module warns about misspelled and misplaced ones.
 */
import { describe } from "../../validation/check.ts";
import { nearest } from "../../validation/nearest.ts";
import { secretsKey } from "../secrets/references.ts";
import { writtenOf } from "../services/programs.ts";
import type { Report } from "./report.ts";
import {
  isExtension,
  memberOf,
  withMember,
  type MapTree,
  type Origin,
  type Tree,
  type Entry,
} from "./tree.ts";
import { volumeRows } from "../../tables/volume-fields.ts";

const prefix = "x-muster-";
/** Names that work both as `x-muster-NAME` and as `x-NAME`. New keys get only the long form. */
const shortNames = ["api", "hosts", "programs"];
const serviceNames = [
  ...shortNames,
  "copies",
  "failover",
  "job",
  "reach",
  "scale",
  "schedule",
  "storage",
  "sync-every",
  "verify-every",
  "vm",
  "warm",
  "watch-traffic",
  "write-through",
];
const names = [...serviceNames, "multi-writer"];
const shortKeys = shortNames.map((name) => `x-${name}`);
const longKeys = names.map((name) => `${prefix}${name}`);
const longServiceKeys = serviceNames.map((name) => `${prefix}${name}`);
/** The keys of a service. */
export const ownKeys = [...shortKeys, ...longServiceKeys];
/** The keys of a top-level volume that set the fields of a volume document. */
export const volumeDocumentKeys = volumeRows.flatMap(({ compose }) => compose?.key ?? []);
export const multiWriterKey = `${prefix}multi-writer`;
/** The key of a port in the long syntax. */
export const publicKey = `${prefix}public`;
/** The keys of a top-level volume. */
export const volumeKeys = [...volumeDocumentKeys, multiWriterKey];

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
  if (/^(?:x[-_.])?multi[-_.]?writers?$/i.test(key)) return multiWriterKey;
  if (rest !== undefined && !isPrefixed) return undefined;
  // A key without `muster` in it may belong to another tool: `x-app` is no typo of `x-api`. Such a key
  // matches only the exact name, in singular or plural.
  const name = isPrefixed
    ? (nearest(rest, names) ?? names.find((one) => one === rest.replace(/y$/, "ies")))
    : names.find((one) => one.replace(/s$/, "") === first.replace(/s$/, ""));
  return name === undefined ? undefined : `${prefix}${name}`;
}

/** Maps whose keys the user chooses. Only the exact name of one of Muster's keys is a mistake there. */
const freeFormKeys = ["annotations", "args", "driver_opts", "environment", "labels", "options", ...ownKeys];

/**
 * Warns about each `x-` key of one YAML document that looks like one of Muster's but has no effect. A top-level
 * extension may hold anchors, whose keys are checked where they are used.
 */
export function noteIgnoredExtensions(file: Tree, report: Report): void {
  const sections = [...entriesOf(file)].filter(([key]) => !isExtension(key));
  const used = new Set(sections.flatMap(([, { value }]) => offsetsOf(value)));
  const extensions = [...entriesOf(file)].filter(([key]) => isExtension(key) && key !== secretsKey);
  // Without its list, the passwords would be stored as plain text.
  for (const [key, { key: at, value }] of extensions)
    if (value.kind === "list" && isLikeSecretsKey(key))
      report.refuse(at, `unknown key ${describe(key)}; did you mean ${secretsKey}?`);
  noteUnusedAnchors(extensions, used, report);
  for (const [section, { value }] of sections) {
    if (section === "services")
      for (const { value: service } of entriesOf(value).values()) noteInService(service, report);
    else if (section === "volumes")
      for (const { value: volume } of entriesOf(value).values()) checkInVolume(volume, report);
    else noteMisplaced(value, false, report);
  }
}

/** `used` has the offsets of all keys and values outside the top-level extensions. */
function noteUnusedAnchors(
  entries: Iterable<readonly [string, Entry]>,
  used: ReadonlySet<number>,
  report: Report,
): void {
  for (const [key, { key: at, value }] of entries) {
    if (used.has(at.offset)) continue;
    // An alias of a string has its own position, so the use of such an anchor is not visible.
    const mayBeUsed =
      (value.kind === "text" && !longKeys.includes(key)) || offsetsOf(value).some((one) => used.has(one));
    if (hasPrefix(key) && !mayBeUsed) noteIgnored(at, key, report);
    else
      for (const part of value.kind === "list" ? value.items : [value])
        noteUnusedAnchors(entriesOf(part), used, report);
  }
}

function noteInService(service: Tree, report: Report): void {
  for (const [key, { key: at, value }] of entriesOf(service)) {
    const parts =
      key === "ports" && value.kind === "list"
        ? value.items.map((one) => (one.kind === "map" ? withMember(one, publicKey, undefined) : one))
        : [value];
    for (const part of parts) noteMisplaced(part, freeFormKeys.includes(key), report);
    if (key === publicKey)
      report.refuse(at, `Muster reads ${publicKey} only in the long syntax of a port: move it there`);
    if (!isExtension(key) || key === publicKey || ownKeys.includes(key)) continue;
    const suggestion = suggestExtensionKey(key);
    if (isLikeSecretsKey(key))
      report.refuse(at, `Muster reads ${secretsKey} only at the top level: move it there`);
    else if (suggestion === multiWriterKey) noteIgnored(at, key, report);
    else if (suggestion !== undefined)
      report.noteEach(at, `${describe(key)} is ignored; did you mean ${suggestion}?`);
    else if (hasPrefix(key))
      report.noteEach(at, `${describe(key)} is ignored: Muster's keys are ${longServiceKeys.join(", ")}`);
  }
}

/** A misspelled `x-muster-copies` is an error, because the volume would lose its second copy. `x-copies` may
 * belong to another tool. */
function checkInVolume(volume: Tree, report: Report): void {
  for (const [key, { key: at, value }] of entriesOf(volume)) {
    noteMisplaced(value, freeFormKeys.includes(key), report);
    if (!isExtension(key) || volumeKeys.includes(key)) continue;
    const suggestion = suggestExtensionKey(key);
    if (!hasPrefix(key) && suggestion === undefined) continue;
    const hint = volumeKeys.includes(suggestion ?? "")
      ? `did you mean ${suggestion}?`
      : `Muster's keys for a volume are ${volumeKeys.join(", ")}`;
    const mayMeanCopies = (suggestion ?? `${prefix}copies`) === `${prefix}copies` && key !== "x-copies";
    if (mayMeanCopies) report.refuse(at, `unknown key ${describe(key)}; ${hint}`);
    else report.noteEach(at, `${describe(key)} is ignored; ${hint}`);
  }
}

function noteMisplaced(tree: Tree, isFreeForm: boolean, report: Report): void {
  if (tree.kind === "list")
    for (const item of tree.items) {
      const [name = ""] = isFreeForm && item.kind === "text" ? item.value.split("=") : [];
      if (longKeys.includes(name)) noteIgnored(item.at, name, report);
      noteMisplaced(item, isFreeForm, report);
    }
  for (const [key, { key: at, value }] of entriesOf(tree)) {
    const isOwn = isFreeForm
      ? longKeys.includes(key)
      : hasPrefix(key) || (isExtension(key) && suggestExtensionKey(key) !== undefined);
    if (isOwn) noteIgnored(at, key, report);
    else noteMisplaced(value, isFreeForm || freeFormKeys.includes(key), report);
  }
}

function noteIgnored(at: Origin, key: string, report: Report): void {
  const orVolume = volumeKeys.includes(key) ? " or a top-level volume" : "";
  const rule =
    suggestExtensionKey(key) === multiWriterKey
      ? `${multiWriterKey} only directly below a top-level volume`
      : `its x- keys only directly below a service${orVolume}`;
  report.noteEach(at, `${describe(key)} is ignored here: Muster reads ${rule}`);
}

function isLikeSecretsKey(key: string): boolean {
  const [, first = "", rest = ""] = /^x-([^-_.]+)[-_.](.+)$/.exec(key.toLowerCase()) ?? [];
  return nearest(first, ["muster"]) !== undefined && nearest(rest, ["secrets"]) !== undefined;
}

function hasPrefix(key: string): boolean {
  return /^x-muster(?![a-z])/i.test(key);
}

function entriesOf(tree: Tree): MapTree["entries"] {
  return tree.kind === "map" ? tree.entries : new Map();
}

/** Returns the offsets of a tree's keys and scalars. */
function offsetsOf(tree: Tree): readonly number[] {
  if (tree.kind === "list") return tree.items.flatMap(offsetsOf);
  if (tree.kind !== "map") return [tree.at.offset];
  return [...tree.entries.values()].flatMap(({ key, value }) => [key.offset, ...offsetsOf(value)]);
}
