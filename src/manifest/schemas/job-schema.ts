/** Schema, flags and conflict checks for `job`. */
import * as v from "valibot";
import { formatDuration } from "../../format/duration.ts";
import {
  completionModes,
  completionsMax,
  concurrentRunsMax,
  jobDefaults,
  overlaps,
  parallelMax,
  restartOfJob,
  triesMax,
  type JobSpec,
} from "../../model/jobs/job.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import { parseSchedule } from "../../model/jobs/schedule.ts";
import type { ReplicaTemplate } from "../../model/deployment/spec.ts";
import { isTimeZone } from "../../model/jobs/calendar.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { closedObject } from "../validation/check.ts";
import { nearest } from "../validation/nearest.ts";
import { parseDuration } from "../values/quantity.ts";
import type { Flag, Form } from "../tables/field.ts";
import { choice, field, parsedText, type Written } from "./text-schemas.ts";
import type { Conflict } from "../validation/conflict.ts";
import { optionalTrueForm } from "../tables/forms.ts";

export const jobDurationMsMin = 1_000;
export const jobDurationMsMax = 366 * 86_400_000;

/** Validates a cron schedule and normalizes its whitespace. */
export function parseScheduleText(text: string): Outcome<string, string> {
  const schedule = parseSchedule(text);
  return schedule.ok ? ok(text.trim().split(/\s+/).join(" ")) : schedule;
}

/**
 * Validates a time zone. The name is kept as written, because the canonical name of a zone can change between
 * releases of the time zone database.
 */
export function parseTimeZone(text: string): Outcome<string, string> {
  if (/^(UTC|GMT)?[+-]\d/i.test(text))
    return refused("is a fixed offset, which ignores daylight saving time: use a zone such as Europe/Berlin");
  if (/^[a-z][\w/+-]{0,63}$/i.test(text) && isTimeZone(text)) return ok(text);
  const zones = Intl.supportedValuesOf("timeZone");
  const cityOf = (zone: string): string => zone.split("/").at(-1) ?? "";
  const city = nearest(cityOf(text), zones.map(cityOf));
  const suggestion = text.length < 5 ? undefined : zones.find((zone) => cityOf(zone) === city);
  return refused(
    `is not a time zone${suggestion === undefined ? " such as Europe/Berlin" : `; did you mean ${suggestion}?`}`,
  );
}

function parseJobDuration(text: string): Outcome<number, string> {
  const duration = parseDuration(text);
  return !duration.ok || (duration.value >= jobDurationMsMin && duration.value <= jobDurationMsMax)
    ? duration
    : refused(`is not between ${formatDuration(jobDurationMsMin)} and ${formatDuration(jobDurationMsMax)}`);
}

function upTo(max: number): (text: string) => Outcome<number, string> {
  return (text) =>
    /^\d{1,5}$/.test(text) && Number(text) >= 1 && Number(text) <= max
      ? ok(Number(text))
      : refused(`is not a whole number from 1 to ${max}`);
}

const duration = parsedText("a duration such as 1h", parseJobDuration);
const count = (max: number) => parsedText("a whole number", upTo(max));
const flag = (meaning: string) =>
  v.optional(field(optionalTrueForm.schema, { type: "true or false", meaning, example: "true" }), "false");

const jobFields = closedObject({
  schedule: v.optional(
    field(parsedText('a schedule such as "30 2 * * *"', parseScheduleText), {
      type: "cron expression, or a macro such as @daily",
      meaning:
        "Schedule in crontab format: minute, hour, day of month, month and day of week. `L` means the last day of the month.",
      example: '"30 2 * * *"',
      absent: "runs when created and whenever the template changes",
    }),
  ),
  timeZone: v.optional(
    field(parsedText("a time zone such as Europe/Berlin", parseTimeZone), {
      type: "name of a time zone",
      meaning:
        "Time zone of the schedule. When daylight saving time skips a scheduled time, the run starts at the end of the gap. When it repeats a time, the job runs once.",
      example: "Europe/Berlin",
    }),
    jobDefaults.timeZone,
  ),
  tries: v.optional(
    field(count(triesMax), {
      type: "whole number",
      meaning:
        "Number of attempts before the run fails, with delays of 10 s, 1 min and then 5 min between them. An attempt is lost if its node is silent for 5 min. 1 means at most once.",
      example: "1",
    }),
    `${jobDefaults.tries}`,
  ),
  timeLimit: v.optional(
    field(duration, {
      type: "duration",
      meaning: "Maximum duration of one attempt. A longer attempt is stopped and counts as failed.",
      example: "1h",
      absent: "no limit",
    }),
  ),
  overlap: v.optional(
    field(choice(overlaps), {
      type: "skip, wait or replace",
      meaning:
        "Action to take when a run is due while the previous one is still active. `skip` skips the new run. `wait` queues it, with at most one run queued. `replace` stops the previous run.",
      example: "wait",
    }),
    jobDefaults.overlap,
  ),
  startWithin: v.optional(
    field(duration, {
      type: "duration",
      meaning:
        "Deadline for starting a run that missed its scheduled time. Only the most recent missed run is started.",
      example: "6h",
      absent: "until the next scheduled time",
    }),
  ),
  completions: v.optional(
    field(count(completionsMax), {
      type: "whole number",
      meaning:
        "Number of replicas that must complete successfully in each run. Each gets its index, from 0, in `MUSTER_COMPLETION`.",
      example: "10",
    }),
    `${jobDefaults.completions}`,
  ),
  parallel: v.optional(
    field(count(parallelMax), {
      type: "whole number",
      meaning: "Maximum number of completions that run at the same time.",
      example: "3",
    }),
    `${jobDefaults.parallel}`,
  ),
  completionMode: v.optional(
    field(choice(completionModes), {
      type: "indexed or queue",
      meaning:
        "With `indexed`, a replica's host name ends in its completion index. With `queue`, no attempt starts after the first success, and the run succeeds when the others have ended.",
      example: "queue",
      absent: "every completion must succeed",
    }),
  ),
  paused: flag(
    "With a schedule, starts no further scheduled runs, and lets active runs finish. Without one, stops the run's attempts and keeps its finished completions.",
  ),
  concurrentRuns: v.optional(
    field(count(concurrentRunsMax), {
      type: "whole number",
      meaning:
        "Number of scheduled runs that may be active together before `overlap` applies. A quota counts them all.",
      example: "3",
      absent: "1",
    }),
  ),
  backoff: v.optional(
    field(duration, {
      type: "duration",
      meaning: "Delay after the first failed attempt. The delay doubles with each failure, up to 6 min.",
      example: "10s",
      absent: "10 s, 1 min and then 5 min",
    }),
  ),
  retryInPlace: flag(
    "Restarts a failed container in its replica, which keeps its scratch mounts. Each restart counts towards `tries`.",
  ),
  failureLimit: v.optional(
    field(count(completionsMax), {
      type: "whole number",
      meaning: "Number of failed attempts, over all completions, at which the run fails.",
      example: "5",
      absent: "no limit",
    }),
  ),
  failedCompletions: v.optional(
    field(count(completionsMax), {
      type: "whole number",
      meaning:
        "Number of completions that may use up their `tries` while the others continue. The run then fails at its end.",
      example: "2",
      absent: "0",
    }),
  ),
  deadline: v.optional(
    field(duration, {
      type: "duration",
      meaning:
        "Maximum duration of a run, including scheduling and all attempts. A longer run is stopped and fails.",
      example: "2h",
      absent: "no limit",
    }),
  ),
  expireAfter: v.optional(
    field(duration, {
      type: "duration",
      meaning:
        "Time after the end of its run at which a job without a schedule is deleted, unless it has failed and belongs to an application. With a schedule, the run is only marked as expired.",
      example: "1h",
      absent: "never",
    }),
  ),
  waitForImage: flag(
    "Keeps pulling an image that the registry lacks or denies. If false, the run fails at once.",
  ),
  updateRun: flag(
    "Applies changes of `parallel`, `tries`, `failureLimit` and `deadline` to the active run. Only for a job without a schedule.",
  ),
});

export const jobForm: Form<JobSpec | undefined> = {
  schema: v.optional(
    v.pipe(
      jobFields,
      v.transform(({ timeLimit, startWithin, backoff, deadline, expireAfter, ...rest }): JobSpec => ({
        ...jobDefaults,
        ...omitUndefined({ ...rest, timeLimitMs: timeLimit, startWithinMs: startWithin }),
        ...omitUndefined({ backoffMs: backoff, deadlineMs: deadline, expireAfterMs: expireAfter }),
      })),
    ),
  ),
  write: writtenJob,
};

/** Converts a job to its manifest form, omitting default values. */
function writtenJob(job: JobSpec): Written {
  const own = (key: keyof JobSpec) => (job[key] === jobDefaults[key] ? undefined : `${job[key]}`);
  const time = (ms: number | undefined) => (ms === undefined ? undefined : formatDuration(ms));
  return {
    schedule: job.schedule,
    timeZone: own("timeZone"),
    tries: own("tries"),
    timeLimit: time(job.timeLimitMs),
    overlap: own("overlap"),
    startWithin: time(job.startWithinMs),
    completions: own("completions"),
    parallel: own("parallel"),
    completionMode: own("completionMode"),
    paused: own("paused"),
    concurrentRuns: own("concurrentRuns"),
    backoff: time(job.backoffMs),
    retryInPlace: own("retryInPlace"),
    failureLimit: own("failureLimit"),
    failedCompletions: own("failedCompletions"),
    deadline: time(job.deadlineMs),
    expireAfter: time(job.expireAfterMs),
    waitForImage: own("waitForImage"),
    updateRun: own("updateRun"),
  };
}

export const jobFlags: readonly Flag[] = [
  {
    usage: "--schedule <times>",
    help: 'run as a job on this cron schedule, such as "30 2 * * *" or @daily',
    member: "schedule",
    check: parseScheduleText,
  },
  {
    usage: "--time-zone <zone>",
    help: "time zone of --schedule, such as Europe/Berlin (default: UTC)",
    member: "timeZone",
    check: parseTimeZone,
  },
  {
    usage: "--overlap <rule>",
    help: "with --schedule: what to do if a run is due while the previous one is active (default: skip)",
    member: "overlap",
    choices: overlaps,
  },
  {
    usage: "--start-within <duration>",
    help: "with --schedule: how late a missed run may still start",
    member: "startWithin",
    check: parseJobDuration,
  },
  {
    usage: "--tries <number>",
    help: `run as a job with this many attempts (default for a job: ${jobDefaults.tries})`,
    member: "tries",
    check: upTo(triesMax),
  },
  {
    usage: "--time-limit <duration>",
    help: "run as a job, and stop each attempt after this time",
    member: "timeLimit",
    check: parseJobDuration,
  },
  {
    usage: "--completions <number>",
    help: "run as a job that needs this many successful replicas",
    member: "completions",
    check: upTo(completionsMax),
  },
  {
    usage: "--parallel <number>",
    help: "with --completions: how many run at the same time",
    member: "parallel",
    check: upTo(parallelMax),
  },
];

interface WithJob {
  readonly job?: JobSpec | undefined;
  readonly replicas: number;
  readonly update?: object | undefined;
  readonly place?: { readonly everywhere?: boolean | undefined } | undefined;
  readonly template: ReplicaTemplate;
}

export const restartWithJobError = "cannot be combined with job: job.tries sets the number of attempts";

/** Derives a job's restart policy from `job.tries`. A manifest cannot set `restart` for a job. */
export function withRestartOfJob<Spec extends WithJob>(spec: Spec): Spec {
  const { job, template } = spec;
  return job === undefined ? spec : { ...spec, template: { ...template, restart: restartOfJob(job) } };
}

/**
 * Returns the fields that conflict with `job`. The paths are those of a manifest. They also fit a spec,
 * except for `restartLimit`, which a spec has under `template`.
 */
export function jobConflicts({ job, replicas, update, place, template }: WithJob): readonly Conflict[] {
  if (job === undefined) return [];
  return [
    template.restartLimit !== undefined && { path: ["restartLimit"], message: restartWithJobError },
    job.updateRun === true &&
      job.schedule !== undefined && {
        path: ["job", "updateRun"],
        message: "cannot be combined with a schedule",
      },
    job.concurrentRuns !== undefined &&
      job.schedule === undefined && { path: ["job", "concurrentRuns"], message: "needs a schedule" },
    replicas > 1 && {
      path: ["replicas"],
      message:
        "must be 1 for a job, or 0 to stop it: to run several replicas, use job.completions and job.parallel",
    },
    update !== undefined && {
      path: ["update"],
      message:
        "cannot be combined with job: a job has no rolling update, and its next run uses the new version",
    },
    place?.everywhere === true && {
      path: ["place", "everywhere"],
      message:
        "cannot be combined with job: declare one job for each node, and select the node with place.on",
    },
  ].filter((conflict) => conflict !== false);
}
