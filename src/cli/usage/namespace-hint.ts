import { withNext } from "../../model/problems/problem.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import type { ReportedProblem } from "../../client/failures.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { volumeOf } from "../../model/storage/held-volumes.ts";

/** Maximum number of deployments that the hint lists. */
const namedMax = 3;

/**
 * Adds a hint if a missing deployment exists in another namespace. Users often forget that a Compose project
 * has its own namespace.
 */
export async function withNamespaceHint(
  problem: ReportedProblem,
  client: MusterClient,
): Promise<ReportedProblem> {
  const name = problem.helps?.find((advice) => advice.kind === "find-deployment")?.name;
  if (name === undefined) return problem;
  const all = await client.deployments(undefined).catch(() => []);
  const found = all.filter((view) => view.name === name).slice(0, namedMax);
  const [first] = found;
  if (first === undefined) {
    const holder = all.find((view) => volumeOf(view) === name);
    return holder === undefined
      ? problem
      : withNext(
          problem,
          `${name} is a volume in the namespace ${holder.namespace}; muster volume --help lists the commands for volumes`,
        );
  }
  const next = `did you mean ${found.map(deploymentName).join(", ")}? Use the full name, or add -n ${first.namespace}`;
  return withNext(problem, next);
}
