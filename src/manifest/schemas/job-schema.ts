/** Schema, flags and conflict checks for `job`. */
import * as v from "valibot";
import { formatSpan } from "../../format/duration.ts";
import {
  completionsMax,
  jobDefaults,
  overlaps,
  parallelMax,
  restartOfJob,
  triesMax,
  type JobSpec,
} from "../../model/jobs/job.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import { parseSchedule } from "../../model/jobs/schedule.ts";
import type { ReplicaTemplate } from "../../model/spec.ts";
import { isTimeZone } from "../../model/jobs/calendar.ts";
import { closedObject } from "../check.ts";
import type { Conflict } from "../conflicts.ts";
import { nearest } from "../nearest.ts";
import { parseSpan } from "../quantity.ts";
import type { Flag, Form } from "../tables/field.ts";
import { choice, field, parsedText, type Written } from "./text-schemas.ts";

export const jobSpanMsMin = 1_000;
export const jobSpanMsMax = 366 * 86_400_000;

/** Validates a cron schedule and normalizes its whitespace. */
export function parseScheduleText(text: string): Outcome<string, string> {
  const schedule = parseSchedule(text);
  return schedule.ok ? ok(text.trim().split(/\s+/).join(" ")) : schedule;
}

/**
 * Validates a time zone. The name is not normalized, because the canonical name of a zone changes between
 * releases.
 */
export function parseTimeZone(text: string): Outcome<string, string> {
  if (/^(UTC|GMT)?[+-]\d/i.test(text))
    return refused("is an offset, which knows no summer time: name a place, such as Europe/Berlin");
  if (/^[a-z][\w/+-]{0,63}$/i.test(text) && isTimeZone(text)) return ok(text);
  const zones = Intl.supportedValuesOf("timeZone");
  const cityOf = (zone: string): string => zone.split("/").at(-1) ?? "";
  const city = nearest(cityOf(text), zones.map(cityOf));
  const meant = text.length < 5 ? undefined : zones.find((zone) => cityOf(zone) === city);
  return refused(
    `is no time zone${meant === undefined ? " such as Europe/Berlin" : `; did you mean ${meant}?`}`,
  );
}

function parseJobSpan(text: string): Outcome<number, string> {
  const span = parseSpan(text);
  return !span.ok || (span.value >= jobSpanMsMin && span.value <= jobSpanMsMax)
    ? span
    : refused(`is not from ${formatSpan(jobSpanMsMin)} to ${formatSpan(jobSpanMsMax)}`);
}

function upTo(max: number): (text: string) => Outcome<number, string> {
  return (text) =>
    /^\d{1,5}$/.test(text) && Number(text) >= 1 && Number(text) <= max
      ? ok(Number(text))
      : refused(`is not a whole number from 1 to ${max}`);
}

const span = parsedText("a span of time such as 1h", parseJobSpan);
const count = (max: number) => parsedText("a whole number", upTo(max));

const jobFields = closedObject({
  schedule: v.optional(
    field(parsedText('a schedule such as "30 2 * * *"', parseScheduleText), {
      type: "five fields of cron, or @daily and the like",
      meaning:
        "When a run is due: minute, hour, day of the month, month and day of the week, as in a crontab. `L` is the last day of a month.",
      example: '"30 2 * * *"',
      absent: "one run when it is declared, and one whenever its template changes",
    }),
  ),
  timeZone: v.optional(
    field(parsedText("a time zone such as Europe/Berlin", parseTimeZone), {
      type: "name of a time zone",
      meaning:
        "The zone of the schedule. A time that the clocks skip is due when the gap ends, and a time that they show twice is due once.",
      example: "Europe/Berlin",
    }),
    jobDefaults.timeZone,
  ),
  tries: v.optional(
    field(count(triesMax), {
      type: "whole number",
      meaning:
        "How often the program is started before the run has failed, with pauses of 10 s, 1 min and then 5 min. A lost machine counts as a try. With `guarantee: exclusive`, 1 means at most once; without it, both sides of a network partition may run the job.",
      example: "1",
    }),
    `${jobDefaults.tries}`,
  ),
  timeLimit: v.optional(
    field(span, {
      type: "span of time",
      meaning: "A try that takes longer is stopped, and has failed.",
      example: "1h",
      absent: "no limit",
    }),
  ),
  overlap: v.optional(
    field(choice(overlaps), {
      type: "skip, wait or replace",
      meaning:
        "For a time that is due while a run is at work. `skip`: the time gets no run. `wait`: one run at most waits. `replace`: the old run is ended.",
      example: "wait",
    }),
    jobDefaults.overlap,
  ),
  startWithin: v.optional(
    field(span, {
      type: "span of time",
      meaning: "How late a missed time still gets its run. Only the newest missed time is made up.",
      example: "6h",
      absent: "until the next time",
    }),
  ),
  completions: v.optional(
    field(count(completionsMax), {
      type: "whole number",
      meaning: "So many replicas have to end well in one run. `MUSTER_COMPLETION` numbers them from 0.",
      example: "10",
    }),
    `${jobDefaults.completions}`,
  ),
  parallel: v.optional(
    field(count(parallelMax), {
      type: "whole number",
      meaning: "The number of completions at work at a time, at most.",
      example: "3",
    }),
    `${jobDefaults.parallel}`,
  ),
});

export const jobForm: Form<JobSpec | undefined> = {
  schema: v.optional(
    v.pipe(
      jobFields,
      v.transform(({ schedule, timeLimit, startWithin, ...rest }): JobSpec => ({
        ...(schedule === undefined ? {} : { schedule }),
        ...rest,
        ...(timeLimit === undefined ? {} : { timeLimitMs: timeLimit }),
        ...(startWithin === undefined ? {} : { startWithinMs: startWithin }),
      })),
    ),
  ),
  write: writtenJob,
};

/** Converts a job to its manifest form, omitting default values. */
function writtenJob(job: JobSpec): Written {
  const own = (key: "timeZone" | "tries" | "overlap" | "completions" | "parallel") =>
    job[key] === jobDefaults[key] ? undefined : `${job[key]}`;
  return {
    schedule: job.schedule,
    timeZone: own("timeZone"),
    tries: own("tries"),
    timeLimit: job.timeLimitMs === undefined ? undefined : formatSpan(job.timeLimitMs),
    overlap: own("overlap"),
    startWithin: job.startWithinMs === undefined ? undefined : formatSpan(job.startWithinMs),
    completions: own("completions"),
    parallel: own("parallel"),
  };
}

export const jobFlags: readonly Flag[] = [
  {
    usage: "--schedule <times>",
    help: 'make it a job that runs at these times of cron, such as "30 2 * * *" or @daily',
    member: "schedule",
    check: parseScheduleText,
  },
  {
    usage: "--time-zone <zone>",
    help: "of --schedule, such as Europe/Berlin (default: UTC)",
    member: "timeZone",
    check: parseTimeZone,
  },
  {
    usage: "--overlap <rule>",
    help: "of --schedule: when a run is due while the last one is at work (default: skip)",
    member: "overlap",
    choices: overlaps,
  },
  {
    usage: "--start-within <span>",
    help: "of --schedule: how late a missed time is made up",
    member: "startWithin",
    check: parseJobSpan,
  },
  {
    usage: "--tries <number>",
    help: `make it a job, which is started so often before it has failed (default of a job: ${jobDefaults.tries})`,
    member: "tries",
    check: upTo(triesMax),
  },
  {
    usage: "--time-limit <span>",
    help: "make it a job, and stop each try after so long",
    member: "timeLimit",
    check: parseJobSpan,
  },
  {
    usage: "--completions <number>",
    help: "make it a job, of which so many replicas have to end well",
    member: "completions",
    check: upTo(completionsMax),
  },
  {
    usage: "--parallel <number>",
    help: "of --completions: so many at a time",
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

export const restartBesideJob = "cannot stand beside job: job.tries says how often the program is started";

/** Sets a job's restart policy from its `tries`. Manifests do not set the policy of a job. */
export function withRestartOfJob<Spec extends WithJob>(spec: Spec): Spec {
  const { job, template } = spec;
  return job === undefined ? spec : { ...spec, template: { ...template, restart: restartOfJob(job) } };
}

/**
 * Returns the fields that conflict with `job`. The paths are valid for manifests and specs, except for
 * template fields.
 */
export function jobConflicts({ job, replicas, update, place, template }: WithJob): readonly Conflict[] {
  if (job === undefined) return [];
  return [
    template.restartLimit !== undefined && { path: ["restartLimit"], message: restartBesideJob },
    replicas > 1 && {
      path: ["replicas"],
      message: "of a job is 1, or 0 to stop it: job.completions and job.parallel say how many work",
    },
    update !== undefined && {
      path: ["update"],
      message: "cannot stand beside job: no replica is replaced, and the next run has the new version",
    },
    place?.everywhere === true && {
      path: ["place", "everywhere"],
      message: "cannot stand beside job: declare a job for each machine, with place.on",
    },
  ].filter((conflict) => conflict !== false);
}
