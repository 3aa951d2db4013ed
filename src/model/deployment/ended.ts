/** Whether a deployment's work is over. */
import type { DeploymentView } from "../views.ts";
import { isScheduledJob, workloadOf } from "./workload.ts";

/** Returns true for an unscheduled job after a successful run, and for a service whose replicas have all exited. */
export function hasEnded({ desired, replicas, spec, job }: DeploymentView): boolean {
  if (workloadOf(spec).kind === "job")
    return !isScheduledJob(spec) && job?.working === undefined && job?.last?.result === "ok";
  return desired > 0 && replicas.length >= desired && replicas.every(({ phase }) => phase === "completed");
}

/** Like `hasEnded`, but every container of a service must have exited with 0. */
export function hasSucceeded(view: DeploymentView): boolean {
  const containers =
    workloadOf(view.spec).kind === "job" ? [] : view.replicas.flatMap((one) => one.containers);
  return hasEnded(view) && containers.every(({ exitCode }) => exitCode === 0);
}
