/** What a later file, or a service that extends another, makes of what was said before. */
import type { Report } from "./report.ts";
import {
  kindWords,
  mapOf,
  type Entry,
  type ListTree,
  type MapTree,
  type TextTree,
  type Tree,
} from "./tree.ts";

type Rule =
  /** The later one, whole. */
  | "replace"
  /** By name, written as a map or as a list of `NAME=value`. */
  | "named"
  /** By name; a list is a map with nothing behind its keys. */
  | "keys"
  /** By name; in a list each has what is so by default. */
  | "conditions"
  /** One behind the other; a text is a list of one, and a map one of `NAME=value`. */
  | "append"
  /** A text is a map with a context. */
  | "build"
  /** Joined where the drivers are the same. */
  | "logging";

/** Of what is below a service. All else: maps key by key, lists one behind the other, and the later of two texts. */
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
    // A name without a value says that, too: it is handed on from outside.
    const isOneOfNamed = serviceRules[rest.slice(0, -1).join(".")] === "named";
    return isOneOfNamed || (rest[0] === "ulimits" && rest.length === 2)
      ? "replace"
      : serviceRules[rest.join(".")];
  }
  return rest.join(".") === "labels" ? "named" : undefined;
}

/** `path` begins with a key at the top of a file, such as `services`. */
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
    `${kindWords(later)} cannot be joined with ${kindWords(earlier)}, ${file ?? "-"}:${line}; !override in front of it replaces that`,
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
    // What is taken away stays marked, for files that are still to be put before these.
    if (before === undefined || entry.value.tag === "reset") entries.set(key, entry);
    else
      entries.set(key, {
        key: entry.key,
        value: merged(before.value, entry.value, [...path, key], report),
      });
  }
  return { ...later, entries };
}

/** Once all is joined: without what is marked as taken away. */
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

/** `[A=b, C]` as `{A: b, C: }`; of two equal names the last counts. What is no text stands under its number, for who checks the map. */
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

/** `{A: b, C: [d, e]}` as `[A=b, C=d, C=e]`. */
export function linesOf(tree: Tree): Tree {
  if (tree.kind !== "map") return tree;
  const items = [...tree.entries].flatMap(([name, { value }]) =>
    (value.kind === "list" ? value.items : [value]).map((one) =>
      one.kind === "text" ? { ...one, value: `${name}=${one.value}` } : one,
    ),
  );
  return { kind: "list", at: tree.at, items };
}

/** `[a]` as `{a: {condition: service_started}}`. */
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

/** `[a, b]` as `{a: , b: }`. */
export function keysOf(list: ListTree): MapTree {
  return mapOf(
    list.at,
    list.items.map((item, index): [string, Entry] => [
      item.kind === "text" ? item.value : `${index}`,
      { key: item.at, value: item.kind === "text" ? { kind: "nothing", at: item.at } : item },
    ]),
  );
}
