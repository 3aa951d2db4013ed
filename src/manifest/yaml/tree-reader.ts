/** Converts parsed YAML documents to trees, with aliases and merge keys expanded by a format's rules. */
import {
  isAlias,
  isMap,
  isScalar,
  isSeq,
  type Alias,
  type Document,
  type Node,
  type Scalar,
  type YAMLMap,
} from "yaml";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { reservedKeys, type PathKey } from "../field-path.ts";
import {
  anchorsOf,
  isEmpty,
  isNull,
  offsetOf,
  scalarText,
  syntaxErrors,
  syntaxMessage,
  tagOf,
  unknownAnchor,
} from "./documents.ts";
import type { Entry, Origin, Tree } from "./tree.ts";

/** The number of values that the input may still expand to. Guards against alias bombs. */
export interface Budget {
  values: number;
}

/** The points in which the formats read YAML differently. */
export interface TreeRules<Source, Extra> {
  readonly source: Source;
  readonly budget: Budget;
  readonly depthMax: number;
  /** With `defaults`, a map's own keys override merged keys. With `in-order`, the later key wins. */
  readonly mergeKeys: "refused" | "defaults" | "in-order";
  refuse(at: Origin<Source>, message: string): void;
  scalar(node: Scalar, at: Origin<Source>): { readonly value: string } & Extra;
  /** Checks a tag, and returns its name in the tree, if it has a meaning. */
  tag?(tag: string, at: Origin<Source>, on: "key" | "value"): string | undefined;
  /** Returns a key's name. By default, the name is the key's text, and `reservedKeys` are refused. */
  key?(node: Scalar, at: Origin<Source>): string;
  /** Accepts a duplicate key, whose last value wins. By default, a duplicate key is refused. */
  onDuplicate?(at: Origin<Source>): void;
}

const syntaxErrorsMax = 20;

/** Returns one tree for each document that is not empty and has no syntax error. */
export function treesOf<Source, Extra>(
  documents: readonly Document[],
  rules: TreeRules<Source, Extra>,
): readonly Tree<Source, Extra>[] {
  return documents.flatMap((document) => {
    const errors = syntaxErrors(document);
    for (const error of errors.slice(0, syntaxErrorsMax))
      rules.refuse({ source: rules.source, offset: error.pos[0], path: [] }, syntaxMessage(error));
    if (errors.length > 0 || document.contents === null || isEmpty(document.contents)) return [];
    return [new TreeReader(document, rules).read(document.contents, [], 0)];
  });
}

type Entries<Source, Extra> = ReadonlyMap<string, Entry<Source, Extra>>;

class TreeReader<Source, Extra> {
  readonly #targets: ReadonlyMap<Alias, Node>;
  readonly #unused: ReadonlySet<unknown>;
  readonly #rules: TreeRules<Source, Extra>;

  constructor(document: Document, rules: TreeRules<Source, Extra>) {
    ({ targets: this.#targets, unused: this.#unused } = anchorsOf(document));
    this.#rules = rules;
  }

  read(node: unknown, path: readonly PathKey[], depth: number): Tree<Source, Extra> {
    const target = this.#targetOf(node, path);
    const at = this.#origin(node, path);
    if (this.#exceedsLimit(at, depth)) return { kind: "nothing", at };
    const tag = tagOf(target);
    const common =
      tag === undefined ? { at } : { at, ...omitUndefined({ tag: this.#rules.tag?.(tag, at, "value") }) };
    if (isSeq(target)) {
      const items = target.items.map((item, index) => this.read(item, [...path, index], depth + 1));
      return { ...common, kind: "list", items };
    }
    if (isMap(target)) return { ...common, kind: "map", entries: this.#entriesOf(target, path, depth) };
    if (!isScalar(target)) return { ...common, kind: "nothing" };
    if (this.#unused.has(target) && isEmpty(target))
      this.#rules.refuse(
        at,
        `&${target.anchor} is a YAML anchor without a value; for a string, write "&${target.anchor}"`,
      );
    if (isNull(target)) return { ...common, kind: "nothing" };
    return { ...common, kind: "text", ...this.#rules.scalar(target, at) };
  }

  #entriesOf(map: YAMLMap, path: readonly PathKey[], depth: number): Entries<Source, Extra> {
    const rules = this.#rules;
    const own = new Map<string, Entry<Source, Extra>>();
    const merged = new Map<string, Entry<Source, Extra>>();
    for (const pair of map.items) {
      const key = this.#keyOf(pair.key, path);
      if (key === undefined) continue;
      const value = this.read(pair.value, key.name === "<<" ? path : key.at.path, depth + 1);
      if (key.name === "<<") {
        for (const [name, entry] of this.#mergedEntries(value)) {
          if (rules.mergeKeys === "in-order") own.delete(name);
          if (rules.mergeKeys === "in-order" || !merged.has(name)) merged.set(name, entry);
        }
        continue;
      }
      if (own.has(key.name)) {
        if (rules.onDuplicate === undefined) rules.refuse(key.at, "duplicate key");
        else rules.onDuplicate(key.at);
      }
      // An empty value has no position, so it uses that of its key.
      own.set(key.name, { key: key.at, value: pair.value === null ? { ...value, at: key.at } : value });
    }
    return merged.size === 0 ? own : new Map([...[...merged].filter(([name]) => !own.has(name)), ...own]);
  }

  /** Returns the entries that one merge key adds. In a list, earlier maps override later maps. */
  #mergedEntries(value: Tree<Source, Extra>): Entries<Source, Extra> {
    const entries = new Map<string, Entry<Source, Extra>>();
    for (const map of value.kind === "list" ? value.items : [value]) {
      if (map.kind !== "map") {
        this.#rules.refuse(value.at, "<< needs a map or a list of maps, usually an alias such as *defaults");
        return new Map();
      }
      for (const [name, entry] of map.entries) if (!entries.has(name)) entries.set(name, entry);
    }
    return entries;
  }

  #keyOf(
    key: unknown,
    path: readonly PathKey[],
  ): { readonly name: string; readonly at: Origin<Source> } | undefined {
    const rules = this.#rules;
    const target = this.#targetOf(key, path);
    const name = isScalar(target) ? scalarText(target) : "?";
    const at = this.#origin(key, [...path, name]);
    if (!isScalar(target)) rules.refuse(at, "a key must be text");
    else if (rules.key === undefined && reservedKeys.has(name))
      rules.refuse(at, `${name} cannot be used as a name`);
    else if (name === "<<" && rules.mergeKeys === "refused")
      rules.refuse(at, "merge keys are not supported; write the fields out");
    else {
      if (target.tag !== undefined) rules.tag?.(target.tag, at, "key");
      return { name: rules.key?.(target, at) ?? name, at };
    }
    // A refused key counts too, because aliases can repeat it.
    this.#exceedsLimit(at, 0);
    return undefined;
  }

  #targetOf(node: unknown, path: readonly PathKey[]): unknown {
    if (!isAlias(node)) return node;
    const target = this.#targets.get(node);
    if (target === undefined) this.#rules.refuse(this.#origin(node, path), unknownAnchor);
    return target;
  }

  #exceedsLimit(at: Origin<Source>, depth: number): boolean {
    const { budget, depthMax } = this.#rules;
    budget.values -= 1;
    if (budget.values === 0)
      this.#rules.refuse(at, "the file has too many values after aliases are expanded");
    if (budget.values <= 0) return true;
    if (depth > depthMax) this.#rules.refuse(at, `values are nested more than ${depthMax} levels deep`);
    return depth > depthMax;
  }

  #origin(node: unknown, path: readonly PathKey[]): Origin<Source> {
    return { source: this.#rules.source, offset: offsetOf(node) ?? 0, path };
  }
}
