/** Names for objects that have only `generateName`. */
import { canonicalJson } from "../objects/records.ts";
import { mapAt } from "../schema/json.ts";

/**
 * Returns the object with a name, or undefined if it needs none. The suffix is a digest of the object, so a
 * repeated apply creates nothing, and two objects with one prefix do not replace each other.
 */
export function withGeneratedName(
  value: unknown,
): { readonly metadata: { readonly name: string } } | undefined {
  const metadata = mapAt(value, "metadata");
  const { name, generateName } = metadata;
  if (name || typeof generateName !== "string" || generateName === "") return undefined;
  const suffix = Bun.hash.xxHash64(canonicalJson(value)).toString(36).slice(-5);
  return { ...mapAt(value), metadata: { ...metadata, name: generateName.slice(0, 58) + suffix } };
}
