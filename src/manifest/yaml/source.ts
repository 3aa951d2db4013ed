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
import type { FilePlace } from "../../model/problems/problem.ts";
import type { PathKey } from "../field-path.ts";
import { parseDocuments, scalarText } from "./documents.ts";
import { treesOf } from "./tree-reader.ts";
import { placeIn, placeOf, plainValue, type Origin, type TreeSource } from "./tree.ts";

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
  const refuse = (at: Origin, message: string): void => {
    if (faults.length < faultsMax) faults.push({ ...placeOf(at), message });
  };
  const trees = treesOf<TreeSource, unknown>(parsed, {
    source: { placeAt },
    budget: { values: valuesMax },
    depthMax,
    mergeKeys: "refused",
    refuse,
    scalar: (node) => ({ value: scalarText(node) }),
    tag(tag, at) {
      if (!knownTags.has(tag)) refuse(at, "YAML tags are not supported");
      return undefined;
    },
  });
  const documents = trees.map((tree): SourceDocument => ({
    value: plainValue<unknown>(tree, ({ value }) => value),
    place: (path, what) => placeIn(tree, path, what),
  }));
  return { documents, faults };
}

/** Tags of the YAML failsafe schema. They are accepted because they do not change a value. */
const knownTags: ReadonlySet<string> = new Set(
  ["str", "map", "seq"].map((name) => `tag:yaml.org,2002:${name}`),
);
