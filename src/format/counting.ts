/** Formats counts and lists for use in sentences. */

/** Formats a count with its noun: `1 replica`, `3 replicas`. */
export function counted(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? "" : "s"}`;
}

const namedMax = 5;

/** Joins the distinct words: `n1`, `n1 and n2`, `n1, n2 and n3`, `n1, n2, n3, n4 and 9 more`. */
export function joined(items: readonly string[]): string {
  const all = [...new Set(items)];
  const named =
    all.length > namedMax ? [...all.slice(0, namedMax - 1), `${all.length - namedMax + 1} more`] : all;
  return named.length < 2 ? named.join("") : `${named.slice(0, -1).join(", ")} and ${named.at(-1)}`;
}
