/** Parses a Compose file into one tree per non-empty document, with aliases and merge keys expanded. */
import { parseDocuments, scalarText } from "../../yaml/documents.ts";
import { treesOf, type Budget } from "../../yaml/tree-reader.ts";
import type { Report } from "./report.ts";
import type { Interpolated, SourceFile, Tree } from "./tree.ts";

export const budgetOfProject = (): Budget => ({ values: 50_000 });

export interface SourceText extends Omit<SourceFile, "placeAt"> {
  readonly text: string | Uint8Array;
}

export function readTrees({ text, ...file }: SourceText, budget: Budget, report: Report): readonly Tree[] {
  const { parsed, placeAt, unreadable } = parseDocuments(text, file.name);
  if (unreadable !== undefined) report.refuse(unreadable, unreadable.message);
  return treesOf<SourceFile, Interpolated>(parsed, {
    source: { ...file, placeAt },
    budget,
    depthMax: 32,
    mergeKeys: "defaults",
    refuse: (at, message) => report.refuse(at, message),
    scalar(node) {
      const value = scalarText(node);
      // Normalize booleans to lower case, as Compose does. `yes` and `no` remain strings.
      const isFlag =
        /^(true|false)$/i.test(value) &&
        (node.tag === undefined ? node.type === "PLAIN" : node.tag.endsWith(":bool"));
      return { value: isFlag ? value.toLowerCase() : value };
    },
    tag(tag, at, on) {
      // `!reset` removes the value from earlier files, and `!override` replaces it without merging.
      if (tag === "!reset" || tag === "!override") return tag.slice(1);
      // Standard YAML tags are ignored, because the field determines the type.
      if (on === "value" && !tag.startsWith("tag:yaml.org,2002:"))
        report.refuse(at, "unknown YAML tag; Compose files support only !reset and !override");
      return undefined;
    },
  });
}
