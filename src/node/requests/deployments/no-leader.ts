/** The error for a request to which no leader responded. */
import type { Charter } from "../../../model/cohort/charter.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { isolatedNote } from "../../bootstrap/recovery-messages.ts";
import type { RouteFailure } from "../../cohorts/routing/leader-route.ts";
import { noLeaderProblem } from "../../cohorts/routing/no-leader.ts";
import { locatedView, type LocatingPorts } from "../../cohorts/views/located-view.ts";

export async function noLeader(
  ports: LocatingPorts,
  charter: Charter,
  tried: RouteFailure["tried"] = new Map(),
  failure?: RouteFailure,
): Promise<Problem> {
  const problem = noLeaderProblem(charter, await locatedView(ports, charter.voters), tried, failure);
  return ports.discovery.isIsolated
    ? { ...problem, message: `${problem.message}; ${isolatedNote}` }
    : problem;
}
