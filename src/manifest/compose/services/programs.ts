/** `x-programs` of a service is the field `programs`. Docker passes over keys with `x-`. */
import type { Written } from "../../schemas/text-schemas.ts";
import { memberOf, type MapTree, type Tree } from "../files/tree.ts";
import type { Draft } from "./draft.ts";

export function setPrograms(service: MapTree, draft: Draft): void {
  const programs = memberOf(service, "x-programs");
  if (programs !== undefined) draft.set("programs", writtenOf(programs), programs);
}

/** A key with nothing behind it is an empty map. */
export function writtenOf(tree: Tree): Written {
  if (tree.kind === "text") return tree.value;
  if (tree.kind === "list") return tree.items.map(writtenOf);
  const entries = tree.kind === "map" ? [...tree.entries] : [];
  return Object.fromEntries(entries.map(([key, { value }]) => [key, writtenOf(value)]));
}
