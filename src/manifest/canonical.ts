/** Sorting helpers for unordered values, so that equivalent specs have equal hashes. */

export function sortedByKey<Value>(values: Readonly<Record<string, Value>>): Readonly<Record<string, Value>> {
  return Object.fromEntries(Object.entries(values).sort(([a], [b]) => order(a, b)));
}

export function uniqueSorted<Text extends string>(names: readonly Text[]): readonly Text[] {
  return [...new Set(names)].toSorted(order);
}

/** Compares by UTF-16 code units, independent of the locale. */
export function order(a: string, b: string): number {
  return a === b ? 0 : a < b ? -1 : 1;
}
