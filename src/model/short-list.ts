/** Joins the first `max` items, and counts the others: `n1, n2 and 3 more`. */
export function shortList(items: readonly string[], max: number): string {
  const more = items.length > max ? ` and ${items.length - max} more` : "";
  return items.slice(0, max).join(", ") + more;
}
