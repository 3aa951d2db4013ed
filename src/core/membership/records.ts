/** Comparison of member records. */
import type { MemberMeta, MemberRecord } from "../../model/fleet/member.ts";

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

/** True when nothing but status, incarnation and the `ignored` fields of the metadata differs. */
export function isSameContent(a: MemberRecord, b: MemberRecord, ignored: readonly string[] = []): boolean {
  const isSame = (x: unknown, y: unknown): boolean => x === y || JSON.stringify(x) === JSON.stringify(y);
  const keys = Object.keys({ ...a.meta, ...b.meta }) as (keyof MemberMeta)[];
  const isSameMeta = keys.every((key) => isSame(a.meta[key], b.meta[key]) || ignored.includes(key));
  return isSameMeta && a.name === b.name && isSame(a.addresses, b.addresses);
}

/**
 * Returns how often a node with a partial view gossips a neighbour's new record. The neighbour has sent the
 * record to its whole leaf set, so gossip only repairs losses. A lost change of load can wait.
 */
export function transmitsOf(before: MemberRecord, after: MemberRecord): number {
  if (before.status !== "alive") return Infinity;
  return isSameContent(before, after, ["freeCpuMillis", "freeMemoryBytes", "disk", "promises"]) ? 0 : 3;
}

export function asAlive(record: MemberRecord): MemberRecord {
  return record.status === "alive" ? record : { ...record, status: "alive" };
}
