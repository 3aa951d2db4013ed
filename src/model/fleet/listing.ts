/** The parameters and the common result fields of the listings that query many nodes. */
import type { NodeId } from "../ids.ts";
import type { MemberStatus } from "./member.ts";
import { ProblemError } from "../problems/problem.ts";

export interface NodeSelection {
  /** A node name or ID prefix. */
  readonly node?: string;
  readonly status?: MemberStatus;
  /** With a partial view, only the nodes of this namespace's deployments, or of the one `name`, are queried. */
  readonly namespace?: string;
  readonly name?: string;
  /** A page has at most `limit` nodes: those with the lowest IDs above `after`. */
  readonly after?: NodeId;
  readonly limit?: number;
}

export interface Page {
  /** The value of `after` for the next page. Absent on the last page. */
  readonly next?: NodeId;
  /** The share of the fleet that the query reached. Absent if the query reached all of it. */
  readonly coverage?: number;
}

/** The advice of the refusal at the limit of fleet-wide queries, which a client follows by itself. */
export const queryLimitAdvice = "try again in a second";

export function isQueryLimit(error: unknown): boolean {
  return (
    error instanceof ProblemError &&
    error.problem.code === "too-many-requests" &&
    error.problem.next === queryLimitAdvice
  );
}

export function formatUnreached(coverage: number): string {
  return `about ${Math.ceil(100 - 100 * coverage)} % of the fleet`;
}

/** Throws ProblemError for a list of nodes that is not complete. `next` says how to request less. */
export function requireComplete(
  { coverage = 1, isTruncated }: { readonly coverage?: number; readonly isTruncated?: boolean },
  next = "",
): void {
  if (isTruncated === true)
    throw new ProblemError({ code: "unsupported", message: "a response lists at most 1,000 nodes", next });
  const message = `the list of nodes is incomplete: ${formatUnreached(coverage)} did not respond`;
  if (coverage < 1) throw new ProblemError({ code: "unreachable", message, next: "try again" });
}
