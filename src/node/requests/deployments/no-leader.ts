/** The error for a request to which no leader responded. */
import type { CohortRecord } from "../../../model/cohort/cohort-record.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { isolatedNote } from "../../bootstrap/recovery-messages.ts";
import type { RouteFailure } from "../../cohorts/routing/leader-route.ts";
import { noLeaderProblem } from "../../cohorts/routing/no-leader.ts";
import { locatedView, type LocatingPorts } from "../../cohorts/views/located-view.ts";

export async function noLeader(
  ports: LocatingPorts,
  record: CohortRecord,
  tried: RouteFailure["tried"] = new Map(),
  failure?: RouteFailure,
): Promise<Problem> {
  const problem = noLeaderProblem(record, await locatedView(ports, record.voters), tried, failure);
  return ports.discovery.isIsolated
    ? { ...problem, message: `${problem.message}; ${isolatedNote}` }
    : problem;
}
