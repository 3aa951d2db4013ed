/**
 * The syntax tree of Compose files: strings, lists and maps with their source positions. Scalars remain
 * strings (`22:22` is not a time, `1.10` is not 1.1), and the consumer decides their type.
 */
import type { FilePlace } from "../../../model/problems/problem.ts";
import { formatPath, type PathKey } from "../../field-path.ts";

/** The source position of a value. */
export interface Origin {
  readonly source: SourceFile;
  readonly offset: number;
  /** The path of the value within that file. */
  readonly path: readonly PathKey[];
}

/** Returns a variable's value, or undefined if it is not set. */
export type Lookup = (name: string) => string | undefined;

export interface SourceFile {
  /** The name shown in messages. */
  readonly name: string;
  /** The absolute base directory for relative paths in the file. */
  readonly folder: string;
  /** Resolves the file's variables. An included file may have its own. */
  readonly lookup: Lookup;
  placeAt(offset: number): FilePlace;
}

/** `!reset` removes the value from earlier files, and `!override` replaces it without merging. */
export type MergeTag = "reset" | "override";

interface Common {
  readonly at: Origin;
  readonly tag?: MergeTag;
}

export interface TextTree extends Common {
  readonly kind: "text";
  readonly value: string;
  /** Interpolation details. Undefined if the string was not changed. */
  readonly filled?: Filled;
}

export interface Filled {
  /** The string before interpolation. */
  readonly written: string;
  readonly values: readonly Variable[];
  /** Variables that were unset and replaced by an empty string. */
  readonly unset: readonly string[];
}

export interface Variable {
  readonly name: string;
  /** The value may be a secret, so it must never appear in a message. */
  readonly value: string;
}

/** An empty value or `null`. */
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
  /** The position of the key. */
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

/** Returns the string before interpolation, which is safe to show in messages. */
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

/** Describes the type of a value for an error message. */
export function formatKind(tree: Tree): string {
  return { text: "a string", nothing: "nothing", list: "a list", map: "a map" }[tree.kind];
}

export function isExtension(key: string): boolean {
  return key.startsWith("x-");
}
