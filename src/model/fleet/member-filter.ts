/** Conditions on member records. A query carries them to the nodes that hold the records. */
import { shortId } from "../ids.ts";
import { isSameName, type MemberRecord } from "./member.ts";
import { isInRange, type IdRange } from "./ring.ts";

/** A member matches if it meets every given condition. */
export interface MemberFilter {
  readonly range?: IdRange | undefined;
  readonly name?: string | undefined;
  readonly statuses?: readonly MemberRecord["status"][] | undefined;
}

export function matchesFilter(member: MemberRecord, { range, name, statuses }: MemberFilter): boolean {
  return (
    (range === undefined || isInRange(member.id, range)) &&
    (name === undefined || isCalled(member, name)) &&
    (statuses === undefined || statuses.includes(member.status))
  );
}

/** Compares names without the short ID that a node appends when two members in its view share a name. */
export function isCalled({ id, name }: MemberRecord, wanted: string): boolean {
  const suffix = `-${shortId(id)}`;
  return isSameName(name.replace(suffix, ""), wanted.replace(suffix, ""));
}
