/**
 * Parses YAML or JSON into plain values, and records the source position of each.
 *
 * Every scalar remains the string that the user wrote (`1.10` is not 1.1, `no` is not false), and the schema
 * decides its type. Only an empty or `null` plain scalar becomes null. Ambiguous constructs are rejected:
 * duplicate keys, non-string keys, merge keys and custom tags.
 *
 * `Bun.YAML` is twenty times faster, but it reports no positions, accepts duplicate keys and expands alias
 * bombs.
 */
import { isAlias, isMap, isScalar, isSeq, type Alias, type Document, type Node, type Pair } from "yaml";
import type { FilePlace } from "../../model/problems/problem.ts";
import { formatPath, reservedKeys, type PathKey } from "../field-path.ts";
import {
  anchorsOf,
  isEmpty,
  isNull,
  offsetOf,
  parseDocuments,
  partitionedFaults,
  scalarText,
  syntaxMessage,
  tagOf,
  unknownAnchor,
} from "./documents.ts";

export type Fault = FilePlace & { readonly message: string };

export interface SourceDocument {
  readonly value: unknown;
  /** Returns the position of the value or key at `path`, or of its nearest existing parent. */
  place(path: readonly PathKey[], what: "key" | "value"): FilePlace;
}

/** Maximum number of values in one file after alias expansion. Guards against alias bombs. */
const valuesMax = 50_000;
const depthMax = 32;
const faultsMax = 100;

/** Returns the non-empty documents of a file and its syntax errors. */
export function readSource(
  source: string | Uint8Array,
  file: string | undefined,
): { readonly documents: readonly SourceDocument[]; readonly faults: readonly Fault[] } {
  const { parsed, placeAt, unreadable } = parseDocuments(source, file);
  if (unreadable !== undefined) return { documents: [], faults: [unreadable] };
  const faults: Fault[] = [];
  const documents: SourceDocument[] = [];
  const budget = { values: valuesMax };
  for (const document of parsed) {
    const [broken, tags] = partitionedFaults(document);
    for (const error of broken.slice(0, faultsMax))
      faults.push({ ...placeAt(error.pos[0]), message: syntaxMessage(error) });
    if (broken.length > 0) continue;
    const reader = new DocumentReader(document, placeAt, budget);
    if (document.contents === null || isEmpty(document.contents)) continue;
    const value = reader.read(document.contents, [], 0);
    // `DocumentReader` checks only the tags on values, so report tags on keys here.
    if (tags.length > 0 && !reader.hasMetTag)
      faults.push(...tags.map(({ pos }) => ({ ...placeAt(pos[0]), message: tagMessage })));
    faults.push(...reader.faults);
    documents.push({ value, place: (path, what) => reader.place(path, what) });
  }
  return { documents, faults: faults.slice(0, faultsMax) };
}

const tagMessage = "YAML tags are not supported";

class DocumentReader {
  readonly faults: Fault[] = [];
  hasMetTag = false;
  readonly #targets: ReadonlyMap<Alias, Node>;
  readonly #unused: ReadonlySet<unknown>;
  readonly #placeAt: (offset: number) => FilePlace;
  readonly #budget: { values: number };
  readonly #values = new Map<string, number>();
  readonly #keys = new Map<string, number>();

  constructor(document: Document, placeAt: (offset: number) => FilePlace, budget: { values: number }) {
    this.#placeAt = placeAt;
    this.#budget = budget;
    ({ targets: this.#targets, unused: this.#unused } = anchorsOf(document));
  }

  place(path: readonly PathKey[], what: "key" | "value"): FilePlace {
    const text = formatPath(path);
    const named = text === "" ? {} : { path: text };
    if (what === "key") {
      const offset = this.#keys.get(JSON.stringify(path));
      if (offset !== undefined) return { ...this.#placeAt(offset), ...named };
    }
    for (let length = path.length; length >= 0; length -= 1) {
      const offset = this.#values.get(JSON.stringify(path.slice(0, length)));
      if (offset !== undefined) return { ...this.#placeAt(offset), ...named };
    }
    return { ...this.#placeAt(0), ...named };
  }

  read(node: unknown, path: readonly PathKey[], depth: number): unknown {
    const target = isAlias(node) ? this.#resolve(node, path) : node;
    const offset = offsetOf(node) ?? offsetOf(target);
    if (offset !== undefined) this.#values.set(JSON.stringify(path), offset);
    this.#budget.values -= 1;
    if (this.#budget.values === 0)
      this.#fault(path, "value", "the file has too many values after aliases are expanded");
    if (this.#budget.values <= 0) return null;
    if (tagOf(target) !== undefined && !knownTags.has(tagOf(target) ?? "")) {
      this.hasMetTag = true;
      this.#fault(path, "value", tagMessage);
    }
    if (depth > depthMax) {
      this.#fault(path, "value", `values are nested more than ${depthMax} levels deep`);
      return null;
    }
    if (isSeq(target)) return target.items.map((item, index) => this.read(item, [...path, index], depth + 1));
    if (isMap(target)) {
      const entries = new Map<string, unknown>();
      for (const pair of target.items) {
        const entry = this.#readPair(pair, path, depth);
        if (entry === undefined) continue;
        const [key, value] = entry;
        if (entries.has(key)) this.#fault([...path, key], "key", "duplicate key");
        entries.set(key, value);
      }
      return Object.fromEntries(entries);
    }
    if (!isScalar(target)) return null;
    if (this.#unused.has(target) && isEmpty(target))
      this.#fault(
        path,
        "value",
        `&${target.anchor} is a YAML anchor without a value; for a string, write "&${target.anchor}"`,
      );
    return isNull(target) ? null : scalarText(target);
  }

  #readPair(pair: Pair, path: readonly PathKey[], depth: number): [string, unknown] | undefined {
    const key = isScalar(pair.key) ? scalarText(pair.key) : undefined;
    const keyPath = [...path, key ?? "?"];
    const offset = offsetOf(pair.key);
    if (offset !== undefined) this.#keys.set(JSON.stringify(keyPath), offset);
    if (key === undefined) {
      this.#fault(keyPath, "key", "a key must be text");
      return undefined;
    }
    if (reservedKeys.has(key)) {
      this.#fault(keyPath, "key", `${key} cannot be used as a name`);
      return undefined;
    }
    if (key === "<<") {
      this.#fault(keyPath, "key", "merge keys are not supported; write the fields out");
      return undefined;
    }
    if (pair.value === null && offset !== undefined) this.#values.set(JSON.stringify(keyPath), offset);
    return [key, this.read(pair.value, keyPath, depth + 1)];
  }

  #resolve(alias: Alias, path: readonly PathKey[]): Node | undefined {
    const offset = offsetOf(alias);
    if (offset !== undefined) this.#values.set(JSON.stringify(path), offset);
    const target = this.#targets.get(alias);
    if (target === undefined) this.#fault(path, "value", unknownAnchor);
    return target;
  }

  #fault(path: readonly PathKey[], what: "key" | "value", message: string): void {
    if (this.faults.length < faultsMax) this.faults.push({ ...this.place(path, what), message });
  }
}

/** Tags of the YAML failsafe schema. They are accepted because they do not change a value. */
const knownTags: ReadonlySet<string> = new Set(
  ["str", "map", "seq"].map((name) => `tag:yaml.org,2002:${name}`),
);
