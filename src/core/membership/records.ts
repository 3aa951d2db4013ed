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
  const content = ({ name, addresses, meta }: MemberRecord): string => {
    const fields = Object.entries(meta).sort(([left], [right]) => (left < right ? -1 : 1));
    return JSON.stringify([name, addresses, fields]);
  };
  return content(a) === content(b);
}

export function asAlive(record: MemberRecord): MemberRecord {
  return record.status === "alive" ? record : { ...record, status: "alive" };
}
