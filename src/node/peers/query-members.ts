/**
 * Fan-out of a request to every fleet member, for fleet-wide views that users request. The cost grows with
 * the number of machines.
 */
import type { MemberRecord } from "../../model/fleet/member.ts";

/**
 * A member that does not respond in this time is listed as unreachable, so that the user sees what is
 * missing.
 */
export const queryTimeoutMs = 1_000;

export async function queryMembers<T>(
  members: readonly MemberRecord[],
  query: (member: MemberRecord) => Promise<T>,
): Promise<{ readonly responses: readonly T[]; readonly unreachable: readonly string[] }> {
  const unreachable: string[] = [];
  const one = async (member: MemberRecord): Promise<readonly T[]> => {
    if (member.status === "left") return [];
    try {
      if (member.status === "dead") throw new Error("the fleet member is dead");
      return [await query(member)];
    } catch {
      unreachable.push(member.name);
      return [];
    }
  };
  const responses = (await Promise.all(members.map(one))).flat();
  return { responses, unreachable: unreachable.toSorted() };
}
