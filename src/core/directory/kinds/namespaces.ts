/** The namespaces of the fleet, all in one record. An entry is never taken out. */
import { namespaceEntrySchema } from "../../../wire/directory.ts";
import type { Kind } from "./kind.ts";

export interface NamespaceEntry {
  readonly name: string;
  readonly isOpen: boolean;
  /** How often it was opened after it had been closed. */
  readonly reopenings: number;
}

export const namespaces: Kind<NamespaceEntry> = {
  schema: namespaceEntrySchema,
  name: ({ name }) => name,
  /** The later reopening wins; at a draw the closed one, for a closing follows its opening. */
  merge: (a, b) => ((a.reopenings - b.reopenings || Number(b.isOpen) - Number(a.isOpen)) >= 0 ? a : b),
  text: ({ name, isOpen, reopenings }) => JSON.stringify([name, isOpen, reopenings]),
};

/** Open, and below every other entry of its name: it says something only of a namespace that has none. */
export function firstEntryOf(name: string): NamespaceEntry {
  return { name, isOpen: true, reopenings: 0 };
}

/** The entry that wins over this one, with the namespace closed where it was open, and open where it was closed. */
export function turned(entry: NamespaceEntry): NamespaceEntry {
  return entry.isOpen
    ? { ...entry, isOpen: false }
    : { ...entry, isOpen: true, reopenings: entry.reopenings + 1 };
}
