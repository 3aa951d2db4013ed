/** Merges sorted streams by time, and holds one item of each open stream in memory. */

export interface TimedSource<T> {
  /** The source is opened when the merge reaches this time, so that few sources are open at once. */
  readonly firstMs: number;
  readonly items: AsyncGenerator<T>;
}

/** Yields the items in time order. Each source keeps its own order, even if its clock was set back. */
export async function* mergeByTime<T extends { readonly atMs: number }>(
  sources: readonly TimedSource<T>[],
): AsyncGenerator<T> {
  // The next source is last. Ties go by `rank`, so a resumed read finds the same order.
  const queue: { atMs: number; rank: number; items: AsyncGenerator<T>; item?: T }[] = sources
    .map(({ firstMs, items }, rank) => ({ atMs: firstMs, rank, items }))
    .toSorted((a, b) => b.atMs - a.atMs || b.rank - a.rank);
  try {
    for (let head = queue.pop(); head !== undefined; head = queue.pop()) {
      const { item, items, rank } = head;
      if (item !== undefined) yield item;
      const next = await items.next();
      if (next.done === true) continue;
      const { atMs } = next.value;
      const at = queue.findLastIndex((one) => (one.atMs - atMs || one.rank - rank) > 0);
      queue.splice(at + 1, 0, { atMs, rank, items, item: next.value });
    }
  } finally {
    await Promise.allSettled(sources.map(({ items }) => items.return(undefined)));
  }
}
