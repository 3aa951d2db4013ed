/** Translates the settings of Jobs and CronJobs into `job`. */
import type { CronJob, JobSpec } from "kubernetes-types/batch/v1";
import { jobDurationMsMax } from "../../manifest/schemas/job-schema.ts";
import { parallelMax, triesMax } from "../../model/jobs/job.ts";
import type { DraftMap } from "./draft.ts";
import { atMost, choose } from "./field.ts";
import type { Workload } from "./workload.ts";

/** Kubernetes applies this default to a Job, but not to a CronJob's template. */
const backoffLimitDefault = 6;
const secondsMax = jobDurationMsMax / 1000;

export function jobFields({ root, spec, pod }: Workload): DraftMap {
  const job = spec.as<JobSpec>();
  const cron = root.as<CronJob>().get("spec");
  const retries = job
    .get("backoffLimitPerIndex")
    .or(job.get("backoffLimit"))
    .or(job.with(backoffLimitDefault));
  const parallelism = job.get("parallelism");
  const parallel = parallelism.map((count) => count || undefined);
  // Without completions, the pods work on a common queue, and each runs until it succeeds.
  const completions = job.get("completions").or(parallel);
  const [ofJob, ofPod] = [job.get("activeDeadlineSeconds"), pod.get("activeDeadlineSeconds")];
  if (ofJob.isSet && (retries.value !== 0 || (completions.value ?? 1) > 1))
    ofJob.note("limits each attempt, not the whole Job");
  if (job.get("completionMode").value === "Indexed" && pod.get("subdomain").isSet)
    pod
      .get("subdomain")
      .note("a host name ends in the replica number, which may differ from the completion index");
  const overlap = choose(cron.get("concurrencyPolicy"), {
    Allow: "wait",
    Forbid: "skip",
    Replace: "replace",
  });
  if (overlap.value === "wait")
    overlap.note("runs never overlap: with Allow, a run that is due waits for the previous one");
  const isSuspended = cron.get("suspend").value || job.get("suspend").value || parallelism.value === 0;
  return {
    replicas: isSuspended ? 0 : 1,
    job: job.with({
      tries: atMost(retries, triesMax - 1).map((count) => count + 1),
      completions,
      parallel: atMost(parallel, parallelMax),
      timeLimit: atMost((ofPod.value ?? Infinity) < (ofJob.value ?? Infinity) ? ofPod : ofJob, secondsMax),
      schedule: cron.get("schedule").map((schedule) => schedule.replaceAll("?", "*")),
      timeZone: cron.get("timeZone"),
      overlap,
      startWithin: atMost(cron.get("startingDeadlineSeconds"), secondsMax).map((seconds) => seconds || 1),
    }),
  };
}
