/** Checks that a set of storms has combined every pair of faults and features. */
export type Pair = readonly [string, string];

export function pairsOf(names: readonly string[]): readonly Pair[] {
  return names.flatMap((one, at) => names.slice(at + 1).map((other) => [one, other] as const));
}

/** Returns the pairs that no storm had. Each storm is given as the list of what occurred in it. */
export function missingPairs(
  pairs: readonly Pair[],
  storms: readonly (readonly string[])[],
): readonly Pair[] {
  return pairs.filter((pair) => !storms.some((occurred) => pair.every((name) => occurred.includes(name))));
}
