/** The summary of a whole fleet, which replaces the member list where no node has that list. */
import type { MemberRecord } from "./member.ts";

export interface Census {
  readonly counts: Readonly<Record<MemberRecord["status"], number>>;
  /** Some of the dead members: at most `censusNamesMax`. */
  readonly dead: readonly Pick<MemberRecord, "id" | "name">[];
  /** The share of the ring that responded, from 0 to 1. */
  readonly coverage: number;
}

export const censusNamesMax = 20;

export function censusOf(members: readonly MemberRecord[]): Census {
  const counts = { alive: 0, suspect: 0, dead: 0, left: 0 };
  for (const { status } of members) counts[status] += 1;
  const dead = members.filter(({ status }) => status === "dead").slice(0, censusNamesMax);
  return { counts, dead: dead.map(({ id, name }) => ({ id, name })), coverage: 1 };
}
