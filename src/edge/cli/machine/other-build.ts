import { withNext } from "../../../model/problem.ts";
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
  const next =
    `the agent is ${agent.version} (${agent.commit}) and this command ${version} (${commit}): ` +
    "restart the agent, by systemctl restart muster or by muster down --keep and muster up";
  return withNext(problem, next);
}
