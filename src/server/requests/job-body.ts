/** Schema of the `job` field of a spec in its stored JSON form. The rules are the same as in manifests. */
import * as v from "valibot";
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
import type { FieldsOf } from "../../wire/schemas/template.ts";
import { closedObject } from "../../manifest/validation/check.ts";
import { formatPath } from "../../manifest/field-path.ts";
import {
  jobConflicts,
  jobDurationMsMax,
  jobDurationMsMin,
  parseScheduleText,
  parseTimeZone,
} from "../../manifest/schemas/job-schema.ts";
import { choice } from "../../manifest/schemas/text-schemas.ts";
import { integerInRange } from "./body-values.ts";
import { parsed } from "./template-body.ts";

const duration = v.exactOptional(integerInRange(jobDurationMsMin, jobDurationMsMax));
const flag = v.exactOptional(v.literal(true, "expected true, or no field"));

export const jobSchema = closedObject({
  schedule: v.exactOptional(parsed(parseScheduleText)),
  timeZone: v.optional(parsed(parseTimeZone), jobDefaults.timeZone),
  tries: v.optional(integerInRange(1, triesMax), jobDefaults.tries),
  timeLimitMs: duration,
  overlap: v.optional(choice(overlaps), jobDefaults.overlap),
  startWithinMs: duration,
  completions: v.optional(integerInRange(1, completionsMax), jobDefaults.completions),
  parallel: v.optional(integerInRange(1, parallelMax), jobDefaults.parallel),
  paused: flag,
  concurrentRuns: v.exactOptional(integerInRange(1, concurrentRunsMax)),
  backoffMs: duration,
  retryInPlace: flag,
  failureLimit: v.exactOptional(integerInRange(1, completionsMax)),
  failedCompletions: v.exactOptional(integerInRange(1, completionsMax)),
  completionMode: v.exactOptional(choice(completionModes)),
  deadlineMs: duration,
  expireAfterMs: duration,
  waitForImage: flag,
  updateRun: flag,
} satisfies FieldsOf<JobSpec>);

export function jobValidationErrors(spec: Parameters<typeof jobConflicts>[0]): readonly string[] {
  const { job, template } = spec;
  const faults = jobConflicts(spec).map(({ path, message }) => `${formatPath(path)} ${message}`);
  return job === undefined || template.restart === restartOfJob(job)
    ? faults
    : [...faults, `template.restart must be ${restartOfJob(job)} for a job with tries set to ${job.tries}`];
}
