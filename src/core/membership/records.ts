/** Comparison of member records. */
import type { MemberRecord } from "../../model/fleet/member.ts";

/** Returns the 32-bit FNV-1a hash of a text. */
export function hashOf(text: string, seed = 0x811c9dc5): number {
  let hash = seed;
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x01000193);
  return hash >>> 0;
}

/** Returns a number by which two nodes compare their copies of a record. */
export function digestOf({ id, incarnation, status, meta }: MemberRecord): number {
  return hashOf(status, hashOf(id, meta.life) + incarnation);
}

/** True when nothing but status and incarnation differs. Meta is compared field by field, in any order. */
export function isSameContent(a: MemberRecord, b: MemberRecord): boolean {
  return Bun.deepEquals([a.name, a.addresses, a.meta], [b.name, b.addresses, b.meta]);
}

/**
 * Returns how often a node with a partial view gossips a neighbour's new record. The neighbour has sent the
 * record to its whole leaf set, so gossip only repairs losses. A lost change of load can wait.
 */
export function transmitsOf(before: MemberRecord, after: MemberRecord): number {
  if (before.status !== "alive") return Infinity;
  const load = { freeCpuMillis: 0, freeMemoryBytes: 0, promises: 0 };
  const withoutLoad = (record: MemberRecord): MemberRecord => ({ ...record, meta: { ...record.meta, ...load } });
  return isSameContent(withoutLoad(before), withoutLoad(after)) ? 0 : 3;
}

export function asAlive(record: MemberRecord): MemberRecord {
  return record.status === "alive" ? record : { ...record, status: "alive" };
}
