/** The phrase that follows a deployment's name in the heading of its page, and whether the deployment is updating. */
import { counted } from "../../../format/counting.ts";
import type { DeploymentRow } from "./deployment-row.ts";
import { sanitize } from "../../../model/sanitize.ts";
import type { DeploymentView } from "../../../model/views.ts";

/** Returns whether a later version is waiting or rolling out. A job's rollout never ends, and so does not count. */
export function isUpdating(
  view: Pick<DeploymentView, "rollout" | "heldUpdate" | "job" | "desired" | "templateHash"> | undefined,
): boolean {
  if (view?.heldUpdate !== undefined) return true;
  if (view?.rollout === undefined || view.job !== undefined || view.desired === 0) return false;
  const { status, failure, former } = view.rollout;
  return status === "under-way" && former.length > 0 && failure?.templateHash !== view.templateHash;
}

export function formatRunState({
  is,
  job,
  isUnsure,
  sleep,
  status,
  problems,
  volume,
}: DeploymentRow): string {
  if (is === undefined) return "does not respond";
  const isStopped = is.job === undefined ? is.desired === 0 : is.job.isStopped === true;
  if (isStopped && problems.some(({ kind }) => kind === "missing")) return "is waiting";
  if (job !== undefined) return job.state;
  if (sleep !== undefined) return `is ${sleep}`;
  const { running, desired } = is;
  if (desired === 0 && running === 0) return "is stopped";
  if (volume !== undefined) {
    const primary = is.replicas.find(({ ready }) => ready);
    return primary === undefined
      ? "is not mounted"
      : `${isUnsure ? "was last" : "is"} mounted on ${sanitize(primary.nodeName)}`;
  }
  if (running === 0 && !isUnsure) return status === "completed" ? "has completed" : "is not running";
  const all = counted(Math.max(running, desired), "replica");
  const verb = isUnsure ? "ran when last seen" : running === 1 ? "runs" : "run";
  return `${running >= desired ? all : `${running} of ${all}`} ${verb}`;
}
