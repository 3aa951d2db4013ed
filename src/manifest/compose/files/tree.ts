/**
 * The shared YAML tree, with the folders and variables of Compose files. Scalars remain
 * strings (`22:22` is not a time, `1.10` is not 1.1), and the consumer decides their type.
 */
import type * as yaml from "../../yaml/tree.ts";

export type Origin = yaml.Origin<SourceFile>;
export type Tree = yaml.Tree<SourceFile, Interpolated>;
export type TextTree = yaml.TextTree<SourceFile> & Interpolated;
export type ListTree = yaml.ListTree<SourceFile, Interpolated>;
export type MapTree = yaml.MapTree<SourceFile, Interpolated>;
export type Entry = yaml.Entry<SourceFile, Interpolated>;

/** Returns a variable's value, or undefined if it is not set. */
export type Lookup = (name: string) => string | undefined;

export interface SourceFile extends yaml.TreeSource {
  /** The name shown in messages. */
  readonly name: string;
  /** The absolute base directory for relative paths in the file. */
  readonly folder: string;
  /** Resolves the file's variables. An included file may have its own. */
  readonly lookup: Lookup;
}

export interface Interpolated {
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
