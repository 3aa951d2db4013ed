/** Translates the settings of Jobs and CronJobs into `job`. */
import type { CronJob, JobSpec } from "kubernetes-types/batch/v1";
import { jobDurationMsMax } from "../../manifest/schemas/job-schema.ts";
import { completionsMax, concurrentRunsMax, parallelMax, triesMax } from "../../model/jobs/job.ts";
import type { DraftMap } from "./draft.ts";
import { atMost, choose } from "./field.ts";
import type { Workload } from "./workload.ts";

/** Kubernetes applies this default to a Job, but not to a CronJob's template. */
const backoffLimitDefault = 6;
const secondsMax = jobDurationMsMax / 1000;
/** A finished Job stays at least this long, so that a waiting client sees its result. */
const ttlSecondsMin = 5;

export function jobFields({ kind, root, spec, pod }: Workload): DraftMap {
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
  const overlap = choose(cron.get("concurrencyPolicy"), {
    Allow: "wait",
    Forbid: "skip",
    Replace: "replace",
  });
  const isHalted = job.get("suspend").value === true || parallelism.value === 0;
  const isSuspended = isHalted || cron.get("suspend").value === true;
  const [count, atOnce] = [completions.value ?? 1, Math.min(parallel.value ?? 1, parallelMax)];
  const isIndexed = job.get("completionMode").value === "Indexed";
  const isPerIndex = job.get("backoffLimitPerIndex").isSet;
  const failedIndexes = Math.min(job.get("maxFailedIndexes").value ?? count, count);
  if (isIndexed && pod.get("subdomain").isSet && count > atOnce)
    pod
      .get("subdomain")
      .harmful(
        "a pod's DNS name has its index only if all pods run together; set parallelism to completions",
      );
  return {
    replicas: 1,
    job: job.with({
      tries: atMost(retries, triesMax - 1).map((limit) => limit + 1),
      completions,
      parallel: atMost(parallel, parallelMax),
      schedule: cron.get("schedule").map((schedule) => withKubernetesDays(schedule.replaceAll("?", "*"))),
      timeZone: cron.get("timeZone"),
      overlap,
      startWithin: atMost(cron.get("startingDeadlineSeconds"), secondsMax).map((seconds) => seconds || 1),
      paused: isSuspended,
      concurrentRuns: overlap.value === "wait" ? concurrentRunsMax : undefined,
      backoff: "10s",
      retryInPlace: pod.get("restartPolicy").value === "OnFailure",
      failureLimit: (isPerIndex ? job.get("backoffLimit") : retries).map((limit) =>
        count > 1 && limit < completionsMax ? limit + 1 : undefined,
      ),
      failedCompletions: isPerIndex && failedIndexes > 0 ? failedIndexes : undefined,
      completionMode: isIndexed
        ? "indexed"
        : job.get("completions").isSet || count === 1
          ? undefined
          : "queue",
      timeLimit: atMost(ofPod, secondsMax),
      deadline: ofJob.map((seconds) => Math.min(seconds || 1, secondsMax)),
      expireAfter: job
        .get("ttlSecondsAfterFinished")
        .map((seconds) => (seconds > secondsMax ? undefined : Math.max(seconds, ttlSecondsMin))),
      waitForImage: true,
      updateRun: kind === "Job",
    }),
  };
}

/**
 * Rewrites the day fields to mean what they mean to robfig/cron, which Kubernetes uses. There, a field is
 * unrestricted only if an item is `*` with a step of 1, and the week ends at 6.
 */
function withKubernetesDays(schedule: string): string {
  const [minute, hour, day = "", month, weekday, ...rest] = schedule.trim().split(/\s+/);
  if (weekday === undefined) return schedule;
  const simplified = (field: string): string => (/(^|,)\*(\/0*1)?(,|$)/.test(field) ? "*" : field);
  let days = simplified(day);
  let weekdays = simplified(weekday).replaceAll(/(?<=^|,)(0?[0-6]|[a-z]+)\//gi, "$1-6/");
  if (days !== "*" && weekdays !== "*")
    [days, weekdays] = [days.replace("*", "1-31"), weekdays.replace("*", "0-6")];
  return [minute, hour, days, month, weekdays, ...rest].join(" ");
}
