import { withNext } from "../../model/problem.ts";
import { deploymentName } from "../../model/spec.ts";
import type { ReportedProblem } from "../../client/failures.ts";
import type { MusterClient } from "../../client/muster-client.ts";

/** Most deployments that are named. */
const namedMax = 3;

/** Who names a service of a Compose file forgets that its project is a namespace: where there is one of that name, it is told. */
export async function withElsewhere(
  problem: ReportedProblem,
  client: MusterClient,
): Promise<ReportedProblem> {
  const name = problem.helps?.find((advice) => advice.kind === "find-deployment")?.name;
  if (name === undefined) return problem;
  const all = await client.deployments(undefined).catch(() => []);
  const found = all.filter((view) => view.name === name).slice(0, namedMax);
  const [first] = found;
  if (first === undefined) return problem;
  const next = `there is ${found.map(deploymentName).join(", ")}: name it so, or add -n ${first.namespace}`;
  return withNext(problem, next);
}
