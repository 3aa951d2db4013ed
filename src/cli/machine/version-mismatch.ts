import { withNext } from "../../model/problems/problem.ts";
import type { ReportedProblem } from "../../client/failures.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { outdatedAgentProblem } from "../../client/queries/outdated-fleet.ts";
import { commit, version } from "../version.ts";

/**
 * Adds a version-mismatch hint to a problem. The CLI sends only well-formed requests, so an agent that
 * rejects a request as malformed is from another release. Typically the binary was replaced and the agent was
 * not restarted.
 */
export async function withVersionMismatchHint(
  problem: ReportedProblem,
  client: MusterClient,
): Promise<ReportedProblem> {
  const agent = await client.status().catch(() => undefined);
  if (agent === undefined || agent.commit === commit) return problem;
  // A restart with this binary would skip a release.
  const outdated = outdatedAgentProblem(agent.version);
  if (outdated !== undefined) return withNext(problem, `${outdated.message}: ${outdated.next}`);
  const builds = `${agent.version} (${agent.commit}) and this command ${version} (${commit})`;
  const { host } = await client.connection();
  if (host === undefined) {
    const restart =
      "restart the agent with systemctl restart muster, or with muster down --keep and muster up";
    return withNext(problem, `the agent is ${builds}: ${restart}`);
  }
  // A remote agent often runs a different build than the CLI. The mismatch may be unrelated to the problem,
  // so the original hint is kept too.
  const own = problem.code !== "invalid-request" || problem.next === undefined ? "" : `${problem.next}; or `;
  return withNext(problem, `${own}use the same release on both: the agent on ${host} is ${builds}`);
}
