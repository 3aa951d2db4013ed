/** A job's progress, for the deployments and clients that wait for it. */
import { causeText, type Cause, asCause } from "../../../model/causes/cause.ts";
import type { JobState, KeptRun } from "../../../model/jobs/job-state.ts";
import type { Progress } from "../../../model/deployment/start-order.ts";
import { isPlaceholder, runWithResult } from "./runs.ts";

/** Returns the latest run of this template. Runs of earlier templates are irrelevant. */
export function runOfTemplate({ runs }: JobState, templateHash: string): KeptRun | undefined {
  return runs.findLast((run) => run.templateHash === templateHash && !isPlaceholder(run));
}

export function progressOfJob(job: JobState, templateHash: string): { readonly progress?: Progress } {
  const run = runOfTemplate(job, templateHash);
  if (run === undefined || runWithResult(job, "waiting")?.cause === "declared") return {};
  if (run.result === "working") return run.tries > 0 ? { progress: "started" } : {};
  return { progress: run.result === "ok" ? "ended" : "failed" };
}

/**
 * Describes how a run ended. A failed run's reason is returned alone. Other results get the prefix `run N
 * <result>`, because their reason can be a fragment such as `by a user`.
 */
export function causeOfRun({ number, result, reason: stored }: KeptRun): Cause {
  const reason = stored === undefined ? undefined : asCause(stored);
  if (result === "failed" && reason !== undefined) return reason;
  return causeText("run-result", { run: number, result, cause: reason });
}
