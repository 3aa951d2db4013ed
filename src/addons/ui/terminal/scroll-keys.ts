/**
 * Returns the number of rows by which a key scrolls, using the keys of `less`. Undefined for any other key.
 */
export function rowsMovedBy(key: string, pageRows: number): number | undefined {
  const page = Math.max(1, pageRows);
  const moves: Readonly<Record<string, number>> = {
    up: -1,
    k: -1,
    down: 1,
    j: 1,
    "page-up": -page,
    b: -page,
    "page-down": page,
    " ": page,
    home: -Infinity,
    g: -Infinity,
    end: Infinity,
    G: Infinity,
  };
  return moves[key];
}
