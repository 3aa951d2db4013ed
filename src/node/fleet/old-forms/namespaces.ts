/** A namespace in version 2 of the protocol: a name and a number, which is even while the namespace is open. */
import type * as v from "valibot";
import type { NamespaceEntry } from "../../../core/directory/kinds/namespaces.ts";
import { kinds } from "../../../core/directory/kinds/table.ts";
import { sha256Hex } from "../../../wire/digest.ts";
import type { knownNamespacesSchema } from "../../../wire/directory.ts";

/** In either form. */
export type KnownNamespaces = v.InferOutput<typeof knownNamespacesSchema>;

export function versionOf({ isOpen, reopenings }: NamespaceEntry): number {
  return reopenings * 2 + (isOpen ? 0 : 1);
}

export function namespaceOf(name: string, version: number): NamespaceEntry {
  return { name, isOpen: version % 2 === 0, reopenings: Math.floor(version / 2) };
}

export function namespacesIn(known: KnownNamespaces): readonly NamespaceEntry[] {
  return known.map((one) => (Array.isArray(one) ? namespaceOf(one[0], one[1]) : one));
}

/** Equal for two nodes that know the same, in the same form. */
export function digestOfNamespaces(known: KnownNamespaces): string {
  const lines = known.map((one) => (Array.isArray(one) ? one.join(" ") : kinds.namespaces.text(one)));
  return sha256Hex(lines.toSorted().join("\n")).slice(0, 32);
}
