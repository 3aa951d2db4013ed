/** Deletes a deployment, and waits for a write to take effect. */
import type { MusterClient } from "../../client/muster-client.ts";
import { poll, waitUntilGone, readinessWaiter, type WaitOptions } from "../../client/waiting/wait.ts";
import type { Reached } from "../kind.ts";
import { isScheduledJob, workloadOf } from "../../model/deployment/workload.ts";
import { isStopped } from "../../model/deployment/replica-count.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { ignoreNotFound, ProblemError } from "../../model/problems/problem.ts";
import type { Key } from "../declared.ts";
import type { DeploymentWrite } from "../changes.ts";
import { waitUntilExported } from "../volumes/export-wait.ts";
import type { DeploymentView } from "../../model/views.ts";
import { deletesItself } from "../../model/jobs/job.ts";

const stopMarginMs = 60_000;

export async function deletion(client: MusterClient, key: Key): Promise<DeploymentWrite> {
  return { kind: "deployment", key, response: await client.delete(key), end: "deleted" };
}

/** A stored declaration counts as written although an ingress is silent, so that the rest of the apply goes on. */
export function storedDespite(error: unknown): Pick<DeploymentWrite, "response" | "unconfirmed"> {
  if (!(error instanceof ProblemError) || error.problem.stored === undefined) throw error;
  return { response: error.problem.stored, unconfirmed: error };
}

/** Waits until a stopped or deleted deployment has no replica left. Returns at once for any other deployment. */
export async function waitUntilStopped(
  client: MusterClient,
  old: DeploymentView,
  next: string,
): Promise<void> {
  const timeoutMs = old.spec.template.stopTimeoutMs + stopMarginMs;
  const options = { timeoutMs, beganMs: performance.now(), signal: new AbortController().signal };
  await poll({ name: deploymentName(old), lacks: "has not stopped", next }, options, async () => {
    const view = await client.uninterrupted().inspect(old).catch(ignoreNotFound);
    const isDone =
      view === undefined ||
      (view.status === "active" && view.spec.replicas > 0) ||
      view.replicas.every(({ phase }) => phase === "broken");
    return { done: isDone || undefined, state: "a replica is still running" };
  });
}

export function waitFor(
  client: MusterClient,
  { key, response, end, missing, volume, job }: DeploymentWrite,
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
  let seen: DeploymentView | undefined;
  return async (options) => {
    // A completed job may be gone at the second check.
    if (seen === undefined || !deletesItself(job)) seen = await untilReady(options);
    const { running, desired, spec } = seen;
    if (workloadOf(spec).kind === "job")
      return !isScheduledJob(spec) && !isStopped(spec) && !spec.job?.paused ? "completed" : "accepted";
    return running === 0 && desired > 0 ? "completed" : "running";
  };
}
