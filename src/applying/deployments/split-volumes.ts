/** Predicts the agent's refusal of several replicas on a plain volume, so that a refused apply writes nothing. */
import type { MusterClient } from "../../client/muster-client.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { ignoreNotFound, ProblemError } from "../../model/problems/problem.ts";
import { splitProblem } from "../../model/storage/split-volumes.ts";
import type { DeploymentView } from "../../model/views.ts";

export async function refuseSplitVolumes(
  client: MusterClient,
  specs: readonly DeploymentSpec[],
  views: ReadonlyMap<string, DeploymentView>,
): Promise<void> {
  for (const spec of specs.filter((one) => splitProblem(one, undefined) !== undefined)) {
    // `views` also lacks a deployment that could not be read, which must not count as new.
    const view = views.get(deploymentName(spec)) ?? (await client.inspect(spec).catch(ignoreNotFound));
    const problem = splitProblem(spec, view);
    if (problem !== undefined) throw new ProblemError(problem);
  }
}
