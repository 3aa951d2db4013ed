/**
 * What Compose files hold, before and after they are put together: texts, lists and maps that know where they stand.
 * A scalar stays the text in the file (`22:22` is no time, `1.10` is not 1.1); who uses it says what it has to be.
 */
import type { FilePlace } from "../../../model/problem.ts";
import { formatPath, type PathKey } from "../../field-path.ts";

/** Where something was written. */
export interface Origin {
  readonly source: SourceFile;
  readonly offset: number;
  /** In that file. */
  readonly path: readonly PathKey[];
}

/** Undefined: there is no such variable. */
export type Lookup = (name: string) => string | undefined;

export interface SourceFile {
  /** As messages name it. */
  readonly name: string;
  /** Where relative paths in it begin; absolute. */
  readonly folder: string;
  /** Variables in it: an included file may have some of its own. */
  readonly lookup: Lookup;
  placeAt(offset: number): FilePlace;
}

/** `!reset` takes away what earlier files say, `!override` stands in its place as a whole. */
export type MergeTag = "reset" | "override";

interface Common {
  readonly at: Origin;
  readonly tag?: MergeTag;
}

export interface TextTree extends Common {
  readonly kind: "text";
  readonly value: string;
  /** What variables put into it; undefined: it stands in the file as it is. */
  readonly filled?: Filled;
}

export interface Filled {
  /** As it stands in the file. */
  readonly written: string;
  readonly values: readonly Variable[];
  /** Names without a value: empty. */
  readonly unset: readonly string[];
}

export interface Variable {
  readonly name: string;
  /** Not for messages. */
  readonly value: string;
}

/** A key with nothing behind it, or `null`. */
export interface NothingTree extends Common {
  readonly kind: "nothing";
}

export interface ListTree extends Common {
  readonly kind: "list";
  readonly items: readonly Tree[];
}

export interface MapTree extends Common {
  readonly kind: "map";
  readonly entries: ReadonlyMap<string, Entry>;
}

export interface Entry {
  /** Where the key stands. */
  readonly key: Origin;
  readonly value: Tree;
}

export type Tree = TextTree | NothingTree | ListTree | MapTree;

export function placeOf({ source, offset, path }: Origin): FilePlace {
  const text = formatPath(path);
  return { ...source.placeAt(offset), ...(text === "" ? {} : { path: text }) };
}

export function memberOf(tree: Tree | undefined, key: string): Tree | undefined {
  return tree?.kind === "map" ? tree.entries.get(key)?.value : undefined;
}

export function textOf(tree: Tree | undefined): string | undefined {
  return tree?.kind === "text" ? tree.value : undefined;
}

/** As a file has it, for messages: without what variables hold. */
export function writtenText(tree: TextTree): string {
  return tree.filled?.written ?? tree.value;
}

export function mapOf(at: Origin, entries: Iterable<readonly [string, Entry]> = []): MapTree {
  return { kind: "map", at, entries: new Map(entries) };
}

export function withMember(map: MapTree, key: string, entry: Entry | undefined): MapTree {
  const entries = new Map(map.entries);
  if (entry === undefined) entries.delete(key);
  else entries.set(key, entry);
  return { ...map, entries };
}

/** What a value is, in words for people. */
export function kindWords(tree: Tree): string {
  return { text: "a text", nothing: "nothing", list: "a list", map: "a map" }[tree.kind];
}

export function isExtension(key: string): boolean {
  return key.startsWith("x-");
}
