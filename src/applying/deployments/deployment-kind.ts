/** The `Kind` implementation for deployments. Each deployment is stored in the Raft log of its cohort. */
import type { JobSpec } from "../../model/jobs/job.ts";
import { formatNextRun } from "../../format/next-run.ts";
import type { Kind } from "../kind.ts";
import { planDeployments } from "./plan.ts";
import { workOfDeployments } from "./work.ts";
import { waitFor } from "./writes.ts";
import { formatConditions, type Dependencies } from "../../model/deployment/start-order.ts";
import type { Key } from "../declared.ts";
import type { DeploymentChange } from "../changes.ts";
import { formatVolumeChange, formatVolumeWrite } from "../volumes/summary.ts";
import { isHolderName } from "../../format/volume-names.ts";

export const deploymentKind: Kind<"deployment"> = {
  plan: planDeployments,
  work: workOfDeployments,
  wait: waitFor,
  formatChange: (change) =>
    change.missing === undefined
      ? `${formatChange(change)}${formatAwaited(change, change.awaits)}`
      : `${change.action === "none" ? "unchanged" : change.action}, waiting for ${change.missing.join(", ")}`,
  formatWrite: ({ key, response, awaits, job, missing, volume }, reached) => {
    if (missing !== undefined) return `waiting for ${missing.join(", ")}`;
    const state = response.changed ? reached : "unchanged";
    if (volume !== undefined) return formatVolumeWrite(volume, state);
    if (isHolderName(key.name) && response.desired === 1) return state;
    const isStopped = "replicas" in key && key.replicas === 0;
    const text =
      job === undefined ? `${state}, ${replicas(response.desired)}` : formatJob(state, job, isStopped);
    return `${text}${reached === "accepted" ? formatAwaited(key, awaits) : ""}`;
  },
};

function formatAwaited({ namespace }: Key, awaits: Dependencies | undefined): string {
  return awaits === undefined ? "" : ` once ${formatConditions(awaits, namespace)}`;
}

function formatChange({
  action,
  desired,
  replaced,
  images,
  runs,
  isOutdated,
  awaits,
  job,
  volume,
}: DeploymentChange): string {
  if (volume !== undefined) return formatVolumeChange(volume, action);
  if (runs === "again") return `${isOutdated ? "its data was replaced" : "failed"}, will run again`;
  if (runs === "once") return awaits === undefined ? "runs once" : "runs";
  if (job !== undefined && action !== "delete")
    return formatJob(action === "none" ? "unchanged" : action, job, desired === 0);
  if (action === "none") return "unchanged";
  if (action === "delete") return `delete, ${replicas(replaced)} of ${images}`;
  if (action === "create") return `create, ${replicas(desired)} of ${images}`;
  return replaced === 0 ? "change, no replicas replaced" : `change, ${replicas(replaced)} replaced`;
}

/**
 * Formats a job's status for the output of `plan` and `apply`. `state` is a planned action, such as `create`,
 * or the result of a write, such as `accepted`.
 */
function formatJob(state: string, job: JobSpec, isStopped: boolean): string {
  if (state === "completed") return "job completed";
  if (isStopped) return `${state} (stopped job)`;
  if (job.paused) return `${state} (paused job)`;
  const next = formatNextRun(job);
  return next === undefined ? `${state} (job)` : `${state} (job, ${next})`;
}

function replicas(count: number): string {
  return count === 1 ? "1 replica" : `${count} replicas`;
}
