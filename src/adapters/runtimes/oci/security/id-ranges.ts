/** Allocates ranges of host uids and gids for containers with a user namespace. */
export interface IdRange {
  /** The host ID of the container's root user. */
  readonly base: number;
  readonly size: number;
}

/** Enough for the IDs that images use. */
const rangeSize = 65_536;
/**
 * The first ID of the lowest range. Ranges lie above the IDs commonly used by users, services and other
 * tools. They lie below 2^31, because programs that use signed IDs would see higher ones as negative.
 */
const firstBase = 0x4000_0000;
const lastBase = 0x7ffe_0000;

export function idRange(base: number): IdRange {
  return { base, size: rangeSize };
}

/** Returns the lowest range whose base is not in `taken`, or undefined if all 16,000 or so are in use. */
export function freeIdRange(taken: ReadonlySet<number>): IdRange | undefined {
  for (let base = firstBase; base <= lastBase; base += rangeSize) if (!taken.has(base)) return idRange(base);
  return undefined;
}
