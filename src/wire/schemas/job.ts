/** Schemas of a job's settings and runs, for peer messages, stored state and the API. */
import * as v from "valibot";
import {
  completionModes,
  completionsMax,
  concurrentRunsMax,
  outputBytesKept,
  overlaps,
  parallelMax,
  runCauses,
  runResults,
  scheduleLengthMax,
  triesMax,
  type JobSpec,
  type JobView,
  type Run,
  type RunsView,
  type RunTerms,
  type RunView,
} from "../../model/jobs/job.ts";
import type { JobState, Task } from "../../model/jobs/job-state.ts";
import { countSchema, millisSchema, promiseIdSchema, openEnumSchema } from "./scalars.ts";
import type { Checked, FieldsOf } from "./template.ts";
import type { ViewRules } from "../views/view-rules.ts";

const optional = v.exactOptional;
const text = v.string();
const flag = optional(v.literal(true));
const scheduleText = v.pipe(text, v.minLength(1), v.maxLength(scheduleLengthMax));
const upTo = (max: number) => v.pipe(v.number(), v.integer(), v.minValue(1), v.maxValue(max));

export const jobFields = {
  schedule: optional(scheduleText),
  timeZone: scheduleText,
  tries: upTo(triesMax),
  timeLimitMs: optional(upTo(Number.MAX_SAFE_INTEGER)),
  overlap: v.picklist(overlaps),
  startWithinMs: optional(upTo(Number.MAX_SAFE_INTEGER)),
  completions: upTo(completionsMax),
  parallel: upTo(parallelMax),
  paused: flag,
  concurrentRuns: optional(upTo(concurrentRunsMax)),
  backoffMs: optional(countSchema),
  retryInPlace: flag,
  failureLimit: optional(countSchema),
  failedCompletions: optional(countSchema),
  completionMode: optional(v.picklist(completionModes)),
  deadlineMs: optional(countSchema),
  expireAfterMs: optional(countSchema),
  waitForImage: flag,
  updateRun: flag,
} satisfies FieldsOf<JobSpec>;

export const jobSchema = v.object(jobFields);

export const runTermsSchema = v.object({
  number: countSchema,
  dueMs: millisSchema,
  completion: countSchema,
  try: countSchema,
  timeLimitMs: optional(countSchema),
  backoffMs: optional(countSchema),
} satisfies FieldsOf<RunTerms>);

type RunRules = Pick<ViewRules, "object" | "word" | "count">;

export function runFieldsOf(is: RunRules) {
  return {
    number: is.count,
    cause: is.word(runCauses),
    by: optional(text),
    dueMs: is.count,
    untilMs: optional(is.count),
    begunMs: optional(is.count),
    endedMs: optional(is.count),
    result: is.word(runResults),
    reason: optional(text),
    exitCode: optional(v.pipe(v.number(), v.safeInteger())),
    tries: is.count,
    completed: is.count,
    completions: is.count,
    nodes: v.array(text),
    templateHash: optional(text),
    skipped: optional(is.count),
    isOfOtherSide: optional(v.literal(true)),
    firstReplica: optional(is.count),
    restarts: optional(is.count),
    isExpired: flag,
  } satisfies FieldsOf<Run>;
}

export function runViewOf(is: RunRules): Checked<RunView> {
  return is.object({
    ...runFieldsOf(is),
    nodeNames: v.array(text),
    output: optional(text),
    tasks: optional(v.array(is.object({ slot: is.count, completion: is.count, failed: is.count }))),
  } satisfies FieldsOf<RunView>);
}

export function jobViewOf(is: RunRules): Checked<JobView> {
  const run = optional(runViewOf(is));
  return is.object({
    schedule: optional(text),
    timeZone: optional(text),
    nextDueMs: optional(is.count),
    working: run,
    earlier: optional(v.array(runViewOf(is))),
    isPaused: flag,
    isStopped: optional(v.literal(true)),
    waiting: run,
    last: run,
    unmet: run,
    recent: optional(v.array(runViewOf(is))),
  } satisfies FieldsOf<JobView>);
}

export function runsViewOf(is: RunRules): Checked<RunsView> {
  return is.object({
    nextDueMs: optional(is.count),
    runs: v.array(runViewOf(is)),
  } satisfies FieldsOf<RunsView>);
}

/**
 * The last lines of a job run's output, encrypted. The limit is four times the plain size, which leaves room
 * for the encoding.
 */
export const sealedOutputSchema = v.pipe(text, v.maxLength(4 * outputBytesKept));
const storedRules: RunRules = { object: v.object, word: openEnumSchema, count: countSchema };
export const runFields = runFieldsOf(storedRules);

const activeRunSchema = v.object({
  number: countSchema,
  settings: jobSchema,
  templateHash: text,
  nextCompletion: countSchema,
  sinceMs: optional(millisSchema),
  mayRunElsewhere: flag,
  tasks: v.pipe(
    v.array(
      v.object({
        slot: countSchema,
        completion: countSchema,
        failed: countSchema,
        promise: optional(promiseIdSchema),
        isBegun: optional(v.literal(true)),
        pauseMs: optional(countSchema),
      } satisfies FieldsOf<Task>),
    ),
    v.maxLength(parallelMax),
  ),
});

export const jobStateSchema = v.object({
  revision: countSchema,
  nextNumber: countSchema,
  runs: v.pipe(
    v.array(v.object({ ...runFields, sealedOutput: optional(sealedOutputSchema) })),
    v.maxLength(64),
  ),
  work: optional(activeRunSchema),
  earlier: optional(v.pipe(v.array(activeRunSchema), v.maxLength(concurrentRunsMax))),
  wasPaused: flag,
  servedHash: optional(text),
  plan: optional(v.object({ schedule: text, nextMs: optional(millisSchema) })),
  lastDueMs: optional(millisSchema),
  isInDoubt: optional(v.literal(true)),
  sharedBelow: optional(countSchema),
} satisfies FieldsOf<JobState>);

export const dueFields = {
  kind: v.literal("due"),
  schedule: text,
  wasMs: optional(millisSchema),
  runMs: optional(millisSchema),
  nextMs: optional(millisSchema),
  nowMs: millisSchema,
};
