/** The namespaces of the fleet, all in one record. Entries are never removed. */
import { namespaceEntrySchema } from "../../../wire/cohort/directory.ts";
import type { Kind } from "./kind.ts";

export interface NamespaceEntry {
  readonly name: string;
  readonly isOpen: boolean;
  /** The number of times that the namespace was reopened after being closed. */
  readonly reopenings: number;
}

export const namespaces: Kind<NamespaceEntry> = {
  schema: namespaceEntrySchema,
  name: ({ name }) => name,
  /**
   * The entry with more reopenings wins. On a tie the closed entry wins, because closing keeps the count and
   * is therefore the later change.
   */
  merge: (a, b) => ((a.reopenings - b.reopenings || Number(b.isOpen) - Number(a.isOpen)) >= 0 ? a : b),
  text: ({ name, isOpen, reopenings }) => JSON.stringify([name, isOpen, reopenings]),
};

/**
 * Returns an open entry that loses to every other entry with the same name. Writing this entry therefore only
 * affects a namespace that has no entry yet.
 */
export function firstEntryOf(name: string): NamespaceEntry {
  return { name, isOpen: true, reopenings: 0 };
}

/** Returns an entry that wins over `entry` and toggles the namespace between open and closed. */
export function toggled(entry: NamespaceEntry): NamespaceEntry {
  return entry.isOpen
    ? { ...entry, isOpen: false }
    : { ...entry, isOpen: true, reopenings: entry.reopenings + 1 };
}
