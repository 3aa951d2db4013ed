/** Deletes a deployment, and waits for a write to take effect. */
import type { MusterClient } from "../../client/muster-client.ts";
import { waitUntilGone, readinessWaiter, type WaitOptions } from "../../client/waiting/wait.ts";
import type { Reached } from "../kind.ts";
import { isScheduledJob, workloadOf } from "../../model/deployment/workload.ts";
import { isStopped } from "../../model/deployment/replica-count.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import type { Key } from "../declared.ts";
import type { DeploymentWrite } from "../changes.ts";
import { waitUntilExported } from "../volumes/export-wait.ts";

export async function deletion(client: MusterClient, key: Key): Promise<DeploymentWrite> {
  return { kind: "deployment", key, response: await client.delete(key), end: "deleted" };
}

export function waitFor(
  client: MusterClient,
  { key, response, end, missing, volume }: DeploymentWrite,
): (options: WaitOptions) => Promise<Reached> {
  if (end === "deleted") return (options) => waitUntilGone(client, key, response, options).then(() => "gone");
  if (volume?.copies === 1)
    return (options) => waitUntilExported(client, key, response, options).then(() => "completed");
  if (missing !== undefined) {
    const message = `${deploymentName(key)} is waiting for ${missing.join(", ")}`;
    const next = "apply the missing objects; the workload then starts by itself";
    return () => Promise.reject(new ProblemError({ code: "conflict", message, next }));
  }
  const untilReady = readinessWaiter(client, key, response);
  return async (options) => {
    const { running, desired, spec } = await untilReady(options);
    if (workloadOf(spec).kind === "job")
      return !isScheduledJob(spec) && !isStopped(spec) ? "completed" : "accepted";
    return running === 0 && desired > 0 ? "completed" : "running";
  };
}
