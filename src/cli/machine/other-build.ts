import { withNext } from "../../model/problem.ts";
import type { ReportedProblem } from "../../client/failures.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { commit, version } from "../version.ts";

/**
 * What a command asks is well formed, so an agent that finds it malformed is of another release:
 * the program was replaced and the agent has not been started anew.
 * Then that is what to do next.
 */
export async function withOtherBuild(
  problem: ReportedProblem,
  client: MusterClient,
): Promise<ReportedProblem> {
  const agent = await client.status().catch(() => undefined);
  if (agent === undefined || agent.commit === commit) return problem;
  const builds = `${agent.version} (${agent.commit}) and this command ${version} (${commit})`;
  const { host } = await client.way();
  if (host === undefined) {
    const restart = "restart the agent, by systemctl restart muster or by muster down --keep and muster up";
    return withNext(problem, `the agent is ${builds}: ${restart}`);
  }
  // Another computer often has another build, and the problem may have nothing to do with that.
  const own = problem.code !== "invalid-request" || problem.next === undefined ? "" : `${problem.next}; or `;
  return withNext(problem, `${own}use the same release on both: the agent on ${host} is ${builds}`);
}
