/** Compose's merge rules, for override files and `extends`. */
import type { Report } from "./report.ts";
import {
  formatKind,
  mapOf,
  type Entry,
  type ListTree,
  type MapTree,
  type TextTree,
  type Tree,
} from "./tree.ts";

type Rule =
  /** The later value replaces the earlier one. */
  | "replace"
  /** Merged by name. Written as a map or as a list of `NAME=value`. */
  | "named"
  /** Merged by name. A list of names is treated as a map with empty values. */
  | "keys"
  /** Merged by name, for `depends_on`. A list item gets the default condition, `service_started`. */
  | "conditions"
  /** Concatenated. A string is treated as a list of one, and a map as a list of `NAME=value`. */
  | "append"
  /** A string is treated as a map with `context`. */
  | "build"
  /**
   * Merged if both files name the same logging driver. Otherwise the later value replaces the earlier one.
   */
  | "logging";

/**
 * Rules for the keys of a service. By default, maps are merged by key, lists are concatenated, and the later
 * string wins.
 */
const serviceRules: Readonly<Record<string, Rule>> = {
  annotations: "named",
  build: "build",
  "build.additional_contexts": "named",
  "build.args": "named",
  "build.labels": "named",
  command: "replace",
  depends_on: "conditions",
  "deploy.labels": "named",
  dns: "append",
  dns_opt: "append",
  dns_search: "append",
  entrypoint: "replace",
  env_file: "append",
  environment: "named",
  extra_hosts: "append",
  "healthcheck.test": "replace",
  label_file: "append",
  labels: "named",
  logging: "logging",
  models: "keys",
  networks: "keys",
  sysctls: "named",
  tmpfs: "append",
};

function ruleOf([top, , ...rest]: readonly string[]): Rule | undefined {
  if (top === "services") {
    // In a map such as `environment`, a later entry always replaces the earlier one, even if it has no value.
    // `NAME:` without a value means that the value comes from the shell.
    const isOneOfNamed = serviceRules[rest.slice(0, -1).join(".")] === "named";
    return isOneOfNamed || (rest[0] === "ulimits" && rest.length === 2)
      ? "replace"
      : serviceRules[rest.join(".")];
  }
  return rest.join(".") === "labels" ? "named" : undefined;
}

/** Merges two values. `path` starts with a top-level key such as `services`. */
export function merged(earlier: Tree, later: Tree, path: readonly string[], report: Report): Tree {
  if (later.tag !== undefined || earlier.tag === "reset") return later;
  const rule = ruleOf(path);
  if (rule === "replace") return later;
  if (later.kind === "nothing") return earlier;
  if (earlier.kind === "nothing") return later;
  const [before, after] = [inOneForm(earlier, rule), inOneForm(later, rule)];
  if (rule === "logging" && haveOtherDrivers(before, after)) return later;
  if (before.kind === "map" && after.kind === "map") return mergedMaps(before, after, path, report);
  if (before.kind === "list" && after.kind === "list")
    return { ...after, items: [...before.items, ...after.items] };
  if (before.kind === "text" && after.kind === "text") return after;
  const { line, file } = earlier.at.source.placeAt(earlier.at.offset);
  report.refuse(
    later.at,
    `${formatKind(later)} cannot be merged with ${formatKind(earlier)} at ${file ?? "-"}:${line}; use !override to replace it`,
  );
  return earlier;
}

export function mergedMaps(
  earlier: MapTree,
  later: MapTree,
  path: readonly string[],
  report: Report,
): MapTree {
  const entries = new Map(earlier.entries);
  for (const [key, entry] of later.entries) {
    const before = entries.get(key);
    // Keep `!reset` markers, because the result may still be merged on top of other files.
    if (before === undefined || entry.value.tag === "reset") entries.set(key, entry);
    else
      entries.set(key, {
        key: entry.key,
        value: merged(before.value, entry.value, [...path, key], report),
      });
  }
  return { ...later, entries };
}

/** Removes the values marked `!reset`. Call after all merging. */
export function withoutResets(tree: Tree): Tree {
  if (tree.kind === "list")
    return { ...tree, items: tree.items.filter(({ tag }) => tag !== "reset").map(withoutResets) };
  if (tree.kind !== "map") return tree;
  const entries = [...tree.entries].flatMap(([key, entry]): readonly [string, Entry][] =>
    entry.value.tag === "reset" ? [] : [[key, { ...entry, value: withoutResets(entry.value) }]],
  );
  return { ...tree, entries: new Map(entries) };
}

function haveOtherDrivers(before: Tree, after: Tree): boolean {
  const driverOf = (tree: Tree): string | undefined => {
    const driver = tree.kind === "map" ? tree.entries.get("driver")?.value : undefined;
    return driver?.kind === "text" ? driver.value : undefined;
  };
  const [first, second] = [driverOf(before), driverOf(after)];
  return first !== undefined && second !== undefined && first !== second;
}

function inOneForm(tree: Tree, rule: Rule | undefined): Tree {
  switch (rule) {
    case "named":
      return tree.kind === "list" ? namedValues(tree) : tree;
    case "keys":
      return tree.kind === "list" ? keysOf(tree) : tree;
    case "conditions":
      return tree.kind === "list" ? startedConditions(tree) : tree;
    case "append":
      return tree.kind === "text" ? { kind: "list", at: tree.at, items: [tree] } : linesOf(tree);
    case "build":
      return tree.kind === "text" ? mapOf(tree.at, [["context", { key: tree.at, value: tree }]]) : tree;
    default:
      return tree;
  }
}

/**
 * Converts `[A=b, C]` to `{A: b, C: }`. The last duplicate wins. A non-string item is keyed by its index, so
 * that validation can report it.
 */
export function namedValues(list: ListTree): MapTree {
  const entries = new Map<string, Entry>();
  list.items.forEach((item, index) => {
    const [name, value] = item.kind === "text" ? splitAtEquals(item) : [`${index}`, item];
    entries.set(name, { key: item.at, value });
  });
  return { ...list, kind: "map", entries };
}

function splitAtEquals(text: TextTree): readonly [string, Tree] {
  const at = text.value.indexOf("=");
  if (at < 0) return [text.value, { kind: "nothing", at: text.at }];
  return [text.value.slice(0, at), { ...text, value: text.value.slice(at + 1) }];
}

/** Converts `{A: b, C: [d, e]}` to `[A=b, C=d, C=e]`. */
export function linesOf(tree: Tree): Tree {
  if (tree.kind !== "map") return tree;
  const items = [...tree.entries].flatMap(([name, { value }]) =>
    (value.kind === "list" ? value.items : [value]).map((one) =>
      one.kind === "text" ? { ...one, value: `${name}=${one.value}` } : one,
    ),
  );
  return { kind: "list", at: tree.at, items };
}

/** Converts `[a]` to `{a: {condition: service_started}}`. */
function startedConditions(list: ListTree): MapTree {
  const keys = keysOf(list);
  const entries = [...keys.entries].map(([name, entry]): [string, Entry] => {
    if (entry.value.kind !== "nothing") return [name, entry];
    const { at } = entry.value;
    const condition: Entry = { key: at, value: { kind: "text", at, value: "service_started" } };
    return [name, { ...entry, value: mapOf(at, [["condition", condition]]) }];
  });
  return mapOf(list.at, entries);
}

/** Converts `[a, b]` to `{a: , b: }`. */
export function keysOf(list: ListTree): MapTree {
  return mapOf(
    list.at,
    list.items.map((item, index): [string, Entry] => [
      item.kind === "text" ? item.value : `${index}`,
      { key: item.at, value: item.kind === "text" ? { kind: "nothing", at: item.at } : item },
    ]),
  );
}
