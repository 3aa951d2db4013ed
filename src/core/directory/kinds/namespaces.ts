/** The namespaces of the fleet, all in one record. */
import { namespaceEntrySchema } from "../../../wire/cohort/directory.ts";
import type { Kind } from "./kind.ts";

export interface NamespaceEntry {
  readonly name: string;
  readonly isOpen: boolean;
  /** Orders the changes of the entry. Rises when the namespace is created, opened or used again. */
  readonly reopenings: number;
  /** Set only in a closed namespace. An `unused` namespace still exists, and a `freed` one is a tombstone. */
  readonly stage?: "unused" | "freed";
  /** The number of network IDs that the name has skipped, because other namespaces had them. */
  readonly skippedIds?: number;
}

export const namespaces: Kind<NamespaceEntry> = {
  schema: namespaceEntrySchema,
  name: ({ name }) => name,
  /**
   * The entry with more reopenings wins. Closing and freeing keep the count, so on a tie the later of those steps
   * wins. `skippedIds` merges separately, so that a new network ID never undoes a concurrent change.
   */
  merge(a, b) {
    const winner = (a.reopenings - b.reopenings || stepOf(a) - stepOf(b)) >= 0 ? a : b;
    const skippedIds = Math.max(a.skippedIds ?? 0, b.skippedIds ?? 0);
    return skippedIds === (winner.skippedIds ?? 0) ? winner : { ...winner, skippedIds };
  },
  text: ({ name, isOpen, reopenings, stage, skippedIds = 0 }) =>
    JSON.stringify([
      name,
      isOpen,
      reopenings,
      ...(stage ? [stage] : []),
      ...(skippedIds ? [skippedIds] : []),
    ]),
  isTombstone: isFreed,
};

export function isFreed({ stage }: NamespaceEntry): boolean {
  return stage === "freed";
}

export function withoutFreed(entries: readonly NamespaceEntry[]): NamespaceEntry[] {
  return entries.filter((entry) => !isFreed(entry));
}

/** Returns 0 for a namespace in use, 1 for an unused one, and 2 for a freed one. */
export function stageNumberOf({ stage }: NamespaceEntry): number {
  return stage === undefined ? 0 : stage === "unused" ? 1 : 2;
}

function stepOf(entry: NamespaceEntry): number {
  return 2 * stageNumberOf(entry) + Number(!entry.isOpen);
}

/**
 * Returns an open entry that loses to every other entry with the same name. Writing this entry therefore only
 * affects a namespace that has no entry yet.
 */
export function firstEntryOf(name: string): NamespaceEntry {
  return { name, isOpen: true, reopenings: 0 };
}

/** Returns an entry that wins over `entry` and toggles the namespace between open and closed. */
export function toggled({ stage: _stage, ...entry }: NamespaceEntry): NamespaceEntry {
  return entry.isOpen
    ? { ...entry, isOpen: false }
    : { ...entry, isOpen: true, reopenings: entry.reopenings + 1 };
}
