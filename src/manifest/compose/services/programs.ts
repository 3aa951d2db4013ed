/** Translates `x-programs` to the `programs` field. Docker ignores `x-` keys. */
import type { Written } from "../../schemas/text-schemas.ts";
import { memberOf, type MapTree, type Tree } from "../files/tree.ts";
import type { Draft } from "./draft.ts";

export function setPrograms(service: MapTree, draft: Draft): void {
  const programs = memberOf(service, "x-programs");
  if (programs !== undefined) draft.set("programs", writtenOf(programs), programs);
}

/** Converts a tree to a manifest value. An empty value becomes an empty map. */
export function writtenOf(tree: Tree): Written {
  if (tree.kind === "text") return tree.value;
  if (tree.kind === "list") return tree.items.map(writtenOf);
  const entries = tree.kind === "map" ? [...tree.entries] : [];
  return Object.fromEntries(entries.map(([key, { value }]) => [key, writtenOf(value)]));
}
