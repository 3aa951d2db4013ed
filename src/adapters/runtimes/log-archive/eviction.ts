/** Chooses the archived log that loses a file when the archive is over a limit. */
import type { LogOwner } from "../../../model/container/labels.ts";

export interface Evictable {
  readonly log: Pick<LogOwner, "namespace" | "name" | "isOneOff">;
  /** Oldest first. */
  readonly files: readonly { readonly modifiedMs: number }[];
}

/**
 * Returns the oldest log of the largest deployment in the largest namespace. Each one-off run has a new
 * name, so those of a namespace count as one deployment.
 */
export function nextToEvict<T extends Evictable>(
  logs: readonly T[],
  sizeOf: (log: T) => number,
): T | undefined {
  const largest = (all: readonly T[], keyOf: (log: T) => string): readonly T[] =>
    maxBy(Map.groupBy(all, keyOf).values(), (group) => group.reduce((sum, log) => sum + sizeOf(log), 0)) ??
    [];
  // The group with the older log wins a tie.
  const byAge = logs.toSorted((a, b) => (a.files[0]?.modifiedMs ?? 0) - (b.files[0]?.modifiedMs ?? 0));
  const namespace = largest(byAge, ({ log }) => log.namespace);
  return largest(namespace, ({ log }) => (log.isOneOff ? "" : log.name))[0];
}

function maxBy<T>(items: Iterable<T>, valueOf: (item: T) => number): T | undefined {
  let best: { readonly item: T; readonly value: number } | undefined;
  for (const item of items) {
    const value = valueOf(item);
    if (best === undefined || value > best.value) best = { item, value };
  }
  return best?.item;
}
