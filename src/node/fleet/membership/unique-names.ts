/** Unique node names, even if several machines have the same host name. */
import { shortId } from "../../../model/ids.ts";
import type { MemberRecord } from "../../../model/fleet/member.ts";

/**
 * Makes duplicate names unique. If exactly one live node has the name, that node keeps it. All other nodes
 * with the name get their short ID as a suffix.
 */
export function withUniqueNames(members: readonly MemberRecord[]): readonly MemberRecord[] {
  if (new Set(members.map(({ name }) => name)).size === members.length) return members;
  const sharers = Map.groupBy(members, ({ name }) => name);
  return members.map((member) => {
    const all = sharers.get(member.name) ?? [];
    const living = all.filter(({ status }) => status === "alive" || status === "suspect");
    const owners = living.length === 0 ? all : living;
    if (owners.length === 1 && owners[0] === member) return member;
    return { ...member, name: `${member.name}-${shortId(member.id)}` };
  });
}
