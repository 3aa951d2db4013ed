/**
 * Retry helpers for reading deployments. The helpers retry while no cohort member responds, so that a leader
 * election or a short stall does not fail a command.
 */
import { isKnown, unknownProblem, type ListedDeployment } from "../../model/deployment/listed-deployment.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import type { DeploymentView } from "../../model/views.ts";

/** Maximum number of attempts. Each can take 400 ms, because the agent waits that long for the leader. */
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

/**
 * Retries `read` until the state of every listed deployment is known. Returns the last list if the attempts
 * run out.
 */
export function readAll<Listed extends ListedDeployment>(
  read: () => Promise<readonly Listed[]>,
): Promise<readonly Listed[]> {
  return retried(read, (list) => list.every(isKnown));
}

/**
 * Retries `read` until leaders have confirmed all of its deployments, for a caller that acts on them. Rejects with
 * `no-steward` and the `consequence` otherwise.
 */
export async function readConfirmed(
  read: () => Promise<readonly ListedDeployment[]>,
  consequence: string,
): Promise<readonly DeploymentView[]> {
  const isStale = ({ freshness }: ListedDeployment): boolean => freshness.source !== "steward";
  const listed = await retried(read, (list) => !list.some(isStale));
  const stale = listed.find(isStale);
  if (stale !== undefined) throw new ProblemError(unknownProblem(stale, consequence));
  return listed.filter(isKnown);
}

async function retried<T>(read: () => Promise<T>, isComplete: (result: T) => boolean): Promise<T> {
  for (let count = 1; ; count++) {
    const result = await read();
    if (isComplete(result) || count === readsMax) return result;
    await Bun.sleep(pauseMs);
  }
}
