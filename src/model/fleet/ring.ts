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

/** Returns the range of the IDs that share their first `bits` bits with a key. */
export function rangeAround(key: string, bits: number): IdRange {
  const rest = (ringSize >> BigInt(bits)) - 1n;
  return { first: idAt(positionOf(key) & ~rest), last: idAt(positionOf(key) | rest) };
}

/** Returns one of `count` equal parts of the ring. `index` counts from 0. */
export function rangeOfShard(index: number, count: number): IdRange {
  const start = (at: number): bigint => (ringSize * BigInt(at)) / BigInt(count);
  return { first: idAt(start(index)), last: idAt(start(index + 1) - 1n) };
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
  const offset = BigInt.asIntN(128, positionOf(b) - positionOf(a));
  return offset < 0n ? -offset : offset;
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

/** Returns the ID at a position, which may lie beyond either end of the ring. */
export function idAt(position: bigint): NodeId {
  return BigInt.asUintN(128, position).toString(16).padStart(idDigits, "0");
}

export function byId(a: { readonly id: NodeId }, b: { readonly id: NodeId }): number {
  return a.id < b.id ? -1 : Number(a.id > b.id);
}

/** Returns the size of a range as a share of the ring. */
export function shareOf({ first, last }: IdRange): number {
  return Number(positionOf(last) - positionOf(first) + 1n) / Number(ringSize);
}

/** Returns the clockwise arc between two IDs: two ranges if the arc wraps around. */
export function rangesOfArc(first: NodeId, last: NodeId): IdRange[] {
  return first <= last
    ? [{ first, last }]
    : [
        { ...wholeRing, last },
        { ...wholeRing, first },
      ];
}

/** Divides a range into parts, each with the node that is nearest to all its IDs. `sorted` is not empty. */
export function divideAmong<T extends { readonly id: NodeId }>(
  range: IdRange,
  sorted: readonly T[],
): [T, IdRange][] {
  const at = (index: number): T => sorted.at(index % sorted.length) as T;
  const unwrapped = (index: number): bigint =>
    positionOf(at(index).id) + BigInt(Math.floor(index / sorted.length)) * ringSize;
  const parts: [T, IdRange][] = [];
  const end = positionOf(range.last);
  let first = positionOf(range.first);
  for (let index = sorted.findLastIndex(({ id }) => id <= range.first); first <= end; index++) {
    const last = (unwrapped(index) + unwrapped(index + 1) - 1n) >> 1n;
    if (last < first) continue;
    parts.push([at(index), { first: idAt(first), last: idAt(last < end ? last : end) }]);
    first = last + 1n;
  }
  return parts;
}
