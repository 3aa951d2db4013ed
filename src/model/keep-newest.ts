/**
 * Bounds a table whose keys are names or nodes that come and go. Deletes the earliest inserted keys that are
 * not in use, until at most `max` such keys remain.
 */
export function keepNewest<Key>(
  table: Map<Key, unknown> | Set<Key>,
  max: number,
  isInUse: (key: Key) => boolean,
): void {
  if (table.size <= max) return;
  const unused = [...table.keys()].filter((key) => !isInUse(key));
  for (const key of unused.slice(0, Math.max(0, unused.length - max))) table.delete(key);
}
