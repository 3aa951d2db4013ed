/** Parses a Compose file into one tree per non-empty document, with aliases and merge keys expanded. */
import {
  isAlias,
  isMap,
  isScalar,
  isSeq,
  type Alias,
  type Document,
  type Node,
  type Pair,
  type YAMLMap,
} from "yaml";
import { reservedKeys, type PathKey } from "../../field-path.ts";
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
} from "../../yaml/documents.ts";
import type { Report } from "./report.ts";
import type { Entry, MapTree, MergeTag, Origin, SourceFile, Tree } from "./tree.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";

/** The number of values that the project's files may still expand to. Guards against alias bombs. */
export interface Budget {
  values: number;
}

export const budgetOfProject = (): Budget => ({ values: 50_000 });

const depthMax = 32;
const syntaxFaultsMax = 20;

export interface SourceText extends Omit<SourceFile, "placeAt"> {
  readonly text: string | Uint8Array;
}

export function readTrees({ text, ...file }: SourceText, budget: Budget, report: Report): readonly Tree[] {
  const { parsed, placeAt, unreadable } = parseDocuments(text, file.name);
  if (unreadable !== undefined) report.refuse(unreadable, unreadable.message);
  const source: SourceFile = { ...file, placeAt };
  return parsed.flatMap((document) => {
    const [broken] = partitionedFaults(document);
    for (const error of broken.slice(0, syntaxFaultsMax))
      report.refuse(placeAt(error.pos[0]), syntaxMessage(error));
    if (broken.length > 0 || document.contents === null || isEmpty(document.contents)) return [];
    return [new TreeReader(document, source, budget, report).read(document.contents, [], 0)];
  });
}

class TreeReader {
  readonly #targets: ReadonlyMap<Alias, Node>;
  readonly #unused: ReadonlySet<unknown>;
  readonly #source: SourceFile;
  readonly #budget: Budget;
  readonly #report: Report;

  constructor(document: Document, source: SourceFile, budget: Budget, report: Report) {
    ({ targets: this.#targets, unused: this.#unused } = anchorsOf(document));
    this.#source = source;
    this.#budget = budget;
    this.#report = report;
  }

  read(node: unknown, path: readonly PathKey[], depth: number): Tree {
    const target = this.#targetOf(node, path);
    const at = this.#origin(offsetOf(node) ?? offsetOf(target), path);
    const nothing: Tree = { kind: "nothing", at };
    if (this.#isTooMuch(at, depth)) return nothing;
    const tag = this.#mergeTagOf(target, at);
    const common = { at, ...omitUndefined({ tag }) };
    if (isSeq(target)) {
      const items = target.items.map((item, index) => this.read(item, [...path, index], depth + 1));
      return { ...common, kind: "list", items };
    }
    if (isMap(target)) return { ...common, kind: "map", entries: this.#entriesOf(target, path, depth) };
    if (!isScalar(target)) return { ...nothing, ...common };
    if (this.#unused.has(target) && isEmpty(target))
      this.#report.refuse(
        at,
        `&${target.anchor} is a YAML anchor without a value; for a string, write "&${target.anchor}"`,
      );
    const source = scalarText(target);
    if (isNull(target)) return { ...nothing, ...common };
    // Normalize booleans to lower case, as Compose does. `yes` and `no` remain strings.
    const isFlag =
      /^(true|false)$/i.test(source) &&
      (target.tag === undefined ? target.type === "PLAIN" : target.tag.endsWith(":bool"));
    return { ...common, kind: "text", value: isFlag ? source.toLowerCase() : source };
  }

  /**
   * Returns a map's entries. Its own keys override merged ones, and earlier merged maps override later ones.
   */
  #entriesOf(map: YAMLMap, path: readonly PathKey[], depth: number): MapTree["entries"] {
    const own = new Map<string, Entry>();
    const merged = new Map<string, Entry>();
    for (const pair of map.items) {
      const key = this.#keyOf(pair, path);
      if (key === undefined) continue;
      const value = this.read(pair.value, key.name === "<<" ? path : [...path, key.name], depth + 1);
      if (key.name === "<<") {
        for (const [name, entry] of this.#mergedEntries(value))
          if (!merged.has(name)) merged.set(name, entry);
        continue;
      }
      if (own.has(key.name)) this.#report.refuse(key.at, "duplicate key");
      // An empty value has no position, so it uses that of its key.
      const at = pair.value === null ? key.at : value.at;
      own.set(key.name, { key: key.at, value: { ...value, at } });
    }
    return new Map([...[...merged].filter(([name]) => !own.has(name)), ...own]);
  }

  #mergedEntries(value: Tree): readonly (readonly [string, Entry])[] {
    if (value.kind === "map") return [...value.entries];
    if (value.kind === "list" && value.items.every(({ kind }) => kind === "map"))
      return value.items.flatMap((item) => this.#mergedEntries(item));
    this.#report.refuse(value.at, "<< needs a map or a list of maps, usually an alias such as *defaults");
    return [];
  }

  #keyOf(
    { key }: Pair,
    path: readonly PathKey[],
  ): { readonly name: string; readonly at: Origin } | undefined {
    const target = isAlias(key) ? this.#targetOf(key, path) : key;
    const name = isScalar(target) ? scalarText(target) : undefined;
    const at = this.#origin(offsetOf(key), [...path, name ?? "?"]);
    if (name === undefined) this.#report.refuse(at, "a key must be text");
    else if (reservedKeys.has(name)) this.#report.refuse(at, `${name} cannot be used as a name`);
    else return { name, at };
    return undefined;
  }

  #targetOf(node: unknown, path: readonly PathKey[]): unknown {
    if (!isAlias(node)) return node;
    const target = this.#targets.get(node);
    if (target === undefined) this.#report.refuse(this.#origin(offsetOf(node), path), unknownAnchor);
    return target;
  }

  #mergeTagOf(node: unknown, at: Origin): MergeTag | undefined {
    const tag = tagOf(node);
    if (tag === "!reset") return "reset";
    if (tag === "!override") return "override";
    // Standard YAML tags are ignored, because the field determines the type.
    if (tag !== undefined && !tag.startsWith("tag:yaml.org,2002:"))
      this.#report.refuse(at, "unknown YAML tag; Compose files support only !reset and !override");
    return undefined;
  }

  #isTooMuch(at: Origin, depth: number): boolean {
    this.#budget.values -= 1;
    if (this.#budget.values === 0) this.#report.refuse(at, "too many values after aliases are expanded");
    if (depth > depthMax) this.#report.refuse(at, `values are nested more than ${depthMax} levels deep`);
    return this.#budget.values <= 0 || depth > depthMax;
  }

  #origin(offset: number | undefined, path: readonly PathKey[]): Origin {
    return { source: this.#source, offset: offset ?? 0, path };
  }
}
