/**
 * Namespace patterns, for grants and quotas. A pattern is a prefix followed by `*`, such as `pr-*`. A selector is
 * a pattern or the name of one namespace.
 */

/**
 * The namespace of the fleet's add-ons. Add-ons trust everything in this namespace, so no pattern matches it, and
 * an editor grant for all namespaces allows only reading here.
 */
export const systemNamespace = "muster";

export const patternSyntax = /^[a-z0-9][a-z0-9-]{0,61}\*$/;

export function isPattern(selector: string): boolean {
  return selector.endsWith("*");
}

/** Returns whether `selector` matches the namespace `other`, or every namespace of the pattern `other`. */
export function selects(selector: string, other: string): boolean {
  if (!isPattern(selector)) return selector === other;
  return (
    other !== systemNamespace && other.startsWith(selector.slice(0, -1)) && /^[a-z0-9-]+\*?$/.test(other)
  );
}

/** Like `selects`, for a list. An absent list stands for all namespaces. */
export function anySelects(selectors: readonly string[] | undefined, other: string): boolean {
  return selectors?.some((one) => selects(one, other)) ?? true;
}

/** Returns whether some namespace matches both selectors. */
export function overlaps(a: string, b: string): boolean {
  return selects(a, b) || selects(b, a);
}

/** Returns the shortest list that matches the same namespaces, sorted. */
export function normalizeSelectors(selectors: readonly string[]): readonly string[] {
  const unique = [...new Set(selectors)];
  return unique.filter((one) => !unique.some((other) => other !== one && selects(other, one))).toSorted();
}

/** Returns the selectors for the namespaces that both lists match. */
export function intersectSelectors(
  a: readonly string[] | undefined,
  b: readonly string[] | undefined,
): readonly string[] | undefined {
  if (a === undefined && b === undefined) return undefined;
  const all = [...(a ?? []), ...(b ?? [])];
  return normalizeSelectors(all.filter((one) => anySelects(a, one) && anySelects(b, one)));
}

/** Returns the namespaces of a list without patterns. Otherwise a reader must read all namespaces, and filter. */
export function exactNamespaces(selectors: readonly string[] | undefined): readonly string[] | undefined {
  return selectors?.some(isPattern) ? undefined : selectors;
}

/** Quotes a pattern for a suggested command, so that the shell does not expand it. */
export function quoteSelector(selector: string): string {
  return isPattern(selector) ? `'${selector}'` : selector;
}
