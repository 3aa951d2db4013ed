/**
 * Reads that retry while a deployment's state is unknown because no member of its cohort responds. A leader
 * election or a short stall then does not fail a command.
 */
import { isKnown, unknownProblem, type ListedDeployment } from "../../model/deployment/listed-deployment.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import type { DeploymentView } from "../../model/views.ts";

/** The agent waits up to 400 ms for the leader in each read. */
const readsMax = 6;
const pauseMs = 50;

/**
 * Retries `read` until it returns the deployment's state. Rejects with `no-steward` if the state stays
 * unknown.
 */
export async function readKnown<View extends DeploymentView>(
  read: () => Promise<ListedDeployment<View>>,
): Promise<View> {
  const listed = await retried(read, isKnown);
  if (isKnown(listed)) return listed;
  throw new ProblemError(unknownProblem(listed));
}

/** Returns the first list in which all deployments are known, or else the last list. */
export function readAll<Listed extends ListedDeployment>(
  read: () => Promise<readonly Listed[]>,
): Promise<readonly Listed[]> {
  return retried(read, (list) => list.every(isKnown));
}

async function retried<T>(read: () => Promise<T>, isComplete: (result: T) => boolean): Promise<T> {
  for (let count = 1; ; count++) {
    const result = await read();
    if (isComplete(result) || count === readsMax) return result;
    await Bun.sleep(pauseMs);
  }
}
