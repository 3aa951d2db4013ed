/**
 * The syntax tree that all file formats share: strings, lists and maps with their source positions. A format
 * adds its own data to each file (`Source`) and to each scalar (`Extra`).
 */
import type { FilePlace } from "../../model/problems/problem.ts";
import { formatPath, type PathKey } from "../field-path.ts";

export interface TreeSource {
  placeAt(offset: number): FilePlace;
}

/** The source position of a value. */
export interface Origin<Source = TreeSource> {
  readonly source: Source;
  readonly offset: number;
  /** The path of the value within its document. */
  readonly path: readonly PathKey[];
}

interface Common<Source> {
  readonly at: Origin<Source>;
  /** A YAML tag that has a meaning in the format. */
  readonly tag?: string;
}

export interface TextTree<Source> extends Common<Source> {
  readonly kind: "text";
  readonly value: string;
}

/** An empty value or `null`. */
export interface NothingTree<Source> extends Common<Source> {
  readonly kind: "nothing";
}

export interface ListTree<Source, Extra> extends Common<Source> {
  readonly kind: "list";
  readonly items: readonly Tree<Source, Extra>[];
}

export interface MapTree<Source, Extra> extends Common<Source> {
  readonly kind: "map";
  readonly entries: ReadonlyMap<string, Entry<Source, Extra>>;
}

export interface Entry<Source, Extra> {
  /** The position of the key. */
  readonly key: Origin<Source>;
  readonly value: Tree<Source, Extra>;
}

export type Tree<Source = TreeSource, Extra = unknown> =
  (TextTree<Source> & Extra) | NothingTree<Source> | ListTree<Source, Extra> | MapTree<Source, Extra>;

export function placeOf({ source, offset, path }: Origin): FilePlace {
  const text = formatPath(path);
  return { ...source.placeAt(offset), ...(text === "" ? {} : { path: text }) };
}

/** Returns the position of the value or key at `path`, or of its nearest existing parent. */
export function placeIn(root: Tree, path: readonly PathKey[], what: "key" | "value"): FilePlace {
  let [tree, key] = [root, root.at];
  for (const step of path) {
    const entry = tree.kind === "map" ? tree.entries.get(String(step)) : undefined;
    const next = tree.kind === "list" && typeof step === "number" ? tree.items[step] : entry?.value;
    if (next === undefined) return placeOf({ ...tree.at, path });
    [tree, key] = [next, entry?.key ?? next.at];
  }
  return placeOf({ ...(what === "key" ? key : tree.at), path });
}

/** Converts a tree to arrays, objects and nulls. `scalarOf` converts each scalar. */
export function plainValue<Extra>(
  tree: Tree<TreeSource, Extra>,
  scalarOf: (text: TextTree<TreeSource> & Extra) => unknown,
): unknown {
  if (tree.kind === "nothing") return null;
  if (tree.kind === "list") return tree.items.map((item) => plainValue<Extra>(item, scalarOf));
  if (tree.kind === "text") return scalarOf(tree);
  return Object.fromEntries(
    tree.entries.entries().map(([key, { value }]) => [key, plainValue<Extra>(value, scalarOf)]),
  );
}
