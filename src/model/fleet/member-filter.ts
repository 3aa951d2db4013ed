/** Conditions on member records. A query carries them to the nodes that hold the records. */
import { nodesNamed, type MemberRecord } from "./member.ts";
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
    (name === undefined || nodesNamed([member], name).length > 0) &&
    (statuses === undefined || statuses.includes(member.status))
  );
}
