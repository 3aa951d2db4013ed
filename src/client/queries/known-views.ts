/** Reads that retry while a deployment is unknown, so that an election or a short stall of a leader does not fail a command. */
import { isKnown, unknownProblem, type ListedDeployment } from "../../model/deployment/listed-deployment.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import type { DeploymentView } from "../../model/views.ts";

/** The agent waits up to 400 ms for the leader in each read. */
const readsMax = 6;
const pauseMs = 50;

/** Returns the first known view. Rejects with `no-steward` if there is none. */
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
