/** Arithmetic on the ring of 128-bit IDs, on which fleets with partial views arrange nodes and keys. */
import type { NodeId } from "../ids.ts";

const idDigits = 32;
export const ringSize = 1n << 128n;

/** The IDs from `first` to `last`, both included. A range never wraps around. */
export interface IdRange {
  readonly first: NodeId;
  readonly last: NodeId;
}

/** Returns the range of the IDs that begin with these hex digits. */
export function rangeOfPrefix(prefix: string): IdRange {
  return { first: prefix.padEnd(idDigits, "0"), last: prefix.padEnd(idDigits, "f") };
}

export const wholeRing: IdRange = rangeOfPrefix("");

export function isInRange(id: NodeId, { first, last }: IdRange): boolean {
  return first <= id && id <= last;
}

export function positionOf(id: string): bigint {
  return BigInt(`0x${id.slice(0, idDigits)}`);
}

/** Returns the length of the shorter arc between two IDs. */
export function ringDistance(a: string, b: string): bigint {
  const clockwise = (positionOf(b) - positionOf(a) + ringSize) % ringSize;
  return clockwise * 2n > ringSize ? ringSize - clockwise : clockwise;
}

/** Returns the `count` IDs nearest to `key`, nearest first. `sortedIds` must be ascending and unique. */
export function nearestOnRing(key: string, sortedIds: readonly NodeId[], count: number): NodeId[] {
  const at = (index: number): NodeId => sortedIds.at(index % sortedIds.length) ?? key;
  const found: NodeId[] = [];
  let above = Math.max(
    0,
    sortedIds.findIndex((id) => id >= key),
  );
  let below = above - 1;
  while (found.length < Math.min(count, sortedIds.length))
    found.push(ringDistance(key, at(above)) <= ringDistance(key, at(below)) ? at(above++) : at(below--));
  return found;
}
