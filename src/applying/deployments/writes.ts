/** The result of a write to a deployment, and how to wait for it to take effect. */
import type { WriteResponse } from "../../api/writes.ts";
import type { JobSpec } from "../../model/jobs/job.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { waitUntilGone, readinessWaiter, type WaitOptions } from "../../client/waiting/wait.ts";
import type { Key, Reached } from "../kind.ts";
import type { Note } from "../note.ts";
import type { Dependencies } from "../../model/deployment/start-order.ts";
import { isScheduledJob, workloadOf } from "../../model/deployment/workload.ts";
import { isStopped } from "../../model/deployment/replica-count.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { ProblemError } from "../../model/problems/problem.ts";

export interface DeploymentWrite {
  readonly kind: "deployment";
  readonly key: Key;
  readonly response: WriteResponse;
  /** Set if the deployment is a job. */
  readonly job?: JobSpec | undefined;
  /** Notes in addition to those in the response. */
  readonly notes?: readonly Note[];
  /**
   * Set if a new version replaces another in an apply with dependencies. `undoTo` is the previous version, if
   * a rollback is safe.
   */
  readonly update?: { readonly undoTo?: number };
  /** The dependencies that the new version waits for. */
  readonly awaits?: Dependencies;
  /** The Kubernetes objects that the workload needs and that do not exist, such as `secret/db`. */
  readonly missing?: readonly string[];
  /** Set if the deployment was deleted or scaled to zero. Undefined if it should run as declared. */
  readonly end?: "deleted" | { readonly replicasBefore: number };
}

export async function deletion(client: MusterClient, key: Key): Promise<DeploymentWrite> {
  return { kind: "deployment", key, response: await client.delete(key), end: "deleted" };
}

export function waitFor(
  client: MusterClient,
  { key, response, end, missing }: DeploymentWrite,
): (options: WaitOptions) => Promise<Reached> {
  if (end === "deleted") return (options) => waitUntilGone(client, key, response, options).then(() => "gone");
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
