/**
 * The 16-bit network IDs of namespaces. A name hashes to a sequence of IDs, and its entry says how many of them it
 * has skipped. Nodes with the same entries resolve a collision in the same way.
 */
import { compareText } from "../../core/directory/kinds/kind.ts";
import { isFreed, stageNumberOf, type NamespaceEntry } from "../../core/directory/kinds/namespaces.ts";
import { namespaceNumberOf } from "../../wire/encoding/digest.ts";

const cache = new WeakMap<NamespaceEntry, number>();

export function networkIdOf(entry: NamespaceEntry): number {
  const { name, skippedIds = 0 } = entry;
  const id = cache.get(entry) ?? namespaceNumberOf(skippedIds === 0 ? name : `${name}/${skippedIds}`);
  cache.set(entry, id);
  return id;
}

/**
 * Returns the entry with the next of its IDs that no other name has. Tombstones keep their IDs, because a machine
 * that was away may still run their replicas.
 */
export function withFreeId(entry: NamespaceEntry, all: readonly NamespaceEntry[]): NamespaceEntry {
  const taken = new Set(all.filter(({ name }) => name !== entry.name).map(networkIdOf));
  let free = entry;
  while (taken.has(networkIdOf(free))) free = { ...free, skippedIds: (free.skippedIds ?? 0) + 1 };
  return free;
}

/** Returns the entries whose ID belongs to another one. A namespace in use comes first, and then the older one. */
export function collisionLosers(all: readonly NamespaceEntry[]): readonly NamespaceEntry[] {
  const order = (a: NamespaceEntry, b: NamespaceEntry): number =>
    stageNumberOf(a) - stageNumberOf(b) || a.reopenings - b.reopenings || compareText(a.name, b.name);
  const groups = Map.groupBy(all, networkIdOf).values();
  return [...groups].filter(({ length }) => length > 1).flatMap((same) => same.toSorted(order).slice(1));
}

/** Returns the other namespaces that have the same ID as `entry`. */
export function namesWithIdOf(entry: NamespaceEntry, all: readonly NamespaceEntry[]): readonly string[] {
  const others = all.filter((one) => one.name !== entry.name && !isFreed(one));
  return others.filter((one) => networkIdOf(one) === networkIdOf(entry)).map(({ name }) => name);
}
