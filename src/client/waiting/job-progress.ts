/**
 * Decides whether a write to a job has taken effect: its schedule is active, or its single run has succeeded.
 */
import { commandOf } from "../../model/problems/advice-text.ts";
import type { JobView, Run } from "../../model/jobs/job.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import type { DeploymentView } from "../../model/views.ts";
import { isScheduledJob } from "../../model/deployment/workload.ts";
import { isStopped } from "../../model/deployment/replica-count.ts";
import { CommandFailure } from "../failures.ts";
import { formatRunResult } from "../../format/job-status.ts";

type Key = Pick<DeploymentView, "namespace" | "name">;

/**
 * Returns whether the write has taken effect. `view` must already include the write. Throws if the requested
 * run has failed.
 */
export function isJobFulfilled(
  view: DeploymentView,
  { working, waiting, last, nextDueMs }: JobView,
): boolean {
  const { spec, replicas } = view;
  if (isStopped(spec))
    return working === undefined && replicas.every(({ phase }) => phase === "broken" || phase === "stopped");
  if (spec.job?.paused === true) return true;
  if (isScheduledJob(spec)) return nextDueMs !== undefined;
  if (working !== undefined || waiting !== undefined || last?.templateHash !== view.templateHash)
    return false;
  if (last.result !== "ok") throw runFailure(view, last);
  return true;
}

export function runFailure(key: Key, run: Run): CommandFailure {
  const deployment = deploymentName(key);
  const logs = `${commandOf({ kind: "read-logs", deployment })} --run ${run.number}`;
  const again = `${commandOf({ kind: "begin-run", deployment })} runs it again`;
  return new CommandFailure({
    code: "failed",
    message: `${deployment}: run ${run.number} ${formatRunResult(run)}`,
    next: run.tries === 0 ? again : `${logs} shows its output; ${again}`,
  });
}
