/** Schema and flags for `scale`, the settings for autoscaling and for scale to zero. */
import * as v from "valibot";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import { cpuPercentMax } from "../../model/deployment/autoscaling.ts";
import { closedObject } from "../validation/check.ts";
import { parseReplicas } from "../values/fields.ts";
import type { Flag, Form } from "../tables/field.ts";
import { field, parsedText, choice, issuePath, type Written } from "./text-schemas.ts";
import {
  idleMsMax,
  sleepDefaults,
  sleepModes,
  sleepTimeMsMin,
  waitMsMax,
} from "../../model/deployment/sleep.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { formatDuration } from "../../format/duration.ts";
import { parseDuration } from "../values/quantity.ts";

/** The two spec fields that a manifest's `scale` sets. */
export type Scaling = Pick<DeploymentSpec, "scale" | "sleep">;

function parseMax(text: string): Outcome<number, string> {
  const max = parseReplicas(text);
  return max.ok && max.value === 0
    ? refused("is less than 1: to stop the deployment, set replicas to 0")
    : max;
}

function durationUpTo(maxMs: number): (text: string) => Outcome<number, string> {
  return (text) => {
    const duration = parseDuration(text);
    return duration.ok && (duration.value < sleepTimeMsMin || duration.value > maxMs)
      ? refused(`is not a duration from ${formatDuration(sleepTimeMsMin)} to ${formatDuration(maxMs)}`)
      : duration;
  };
}

const parseIdle = durationUpTo(idleMsMax);
const parseWait = durationUpTo(waitMsMax);

/**
 * Parses a percentage. The `%` sign is required, because `0.6` or `600m` could be mistaken for an amount of
 * CPU.
 */
function parsePercent(text: string): Outcome<number, string> {
  const percent = Number(/^(\d{1,4})%$/.exec(text)?.[1]);
  return percent >= 1 && percent <= cpuPercentMax
    ? ok(percent)
    : refused(`is not a whole percentage from 1% to ${cpuPercentMax}%, such as 60%`);
}

const scaleFields = closedObject({
  min: v.optional(
    field(parsedText("a whole number", parseReplicas), {
      type: "whole number",
      meaning:
        "Minimum number of replicas. With 0, an idle replica sleeps, and the next connection wakes it.",
      example: "2",
    }),
    "1",
  ),
  max: v.optional(
    field(parsedText("a whole number", parseMax), {
      type: "whole number",
      meaning: "Maximum number of replicas. Quotas are charged for this number.",
      example: "10",
      absent: "1 with `min: 0`; otherwise required",
    }),
  ),
  cpu: v.optional(
    field(parsedText("a percentage such as 60%", parsePercent), {
      type: "percentage",
      meaning:
        "Target CPU utilization, as a percentage of the CPU that a replica reserves. Averaged over the ready replicas and over one minute.",
      example: "60%",
      absent: "none with `min: 0` and `max: 1`; otherwise required",
    }),
  ),
  idle: v.optional(
    field(parsedText("a duration such as 5m", parseIdle), {
      type: "duration",
      meaning: `Time for which a replica must be unused before it sleeps, from ${formatDuration(sleepTimeMsMin)} to ${formatDuration(idleMsMax)}. Requires \`min: 0\`.`,
      example: "30s",
      absent: formatDuration(sleepDefaults.idleMs),
    }),
  ),
  sleep: v.optional(
    field(choice(sleepModes), {
      type: "stop or freeze",
      meaning:
        "How a replica sleeps. `stop` ends its processes with their stop signal. `freeze` suspends the processes, which keep their state and wake faster. Requires `min: 0`.",
      example: "freeze",
      absent: sleepDefaults.mode,
    }),
  ),
  wait: v.optional(
    field(parsedText("a duration such as 30s", parseWait), {
      type: "duration",
      meaning: `Time for which clients are held while a replica wakes, from ${formatDuration(sleepTimeMsMin)} to ${formatDuration(waitMsMax)}. After this time, clients get errors until the replica is ready. Requires \`min: 0\`.`,
      example: "30s",
      absent: formatDuration(sleepDefaults.waitMs),
    }),
  ),
});

type ScaleFields = v.InferOutput<typeof scaleFields>;

/** Returns an error for each member that `min` and `max` require or rule out. */
function memberErrors(fields: ScaleFields): readonly (readonly [keyof ScaleFields, string])[] {
  const { min, max = 1, cpu } = fields;
  if (min === 0)
    return max > 1 && cpu === undefined
      ? [["cpu", "cpu is missing: a max above 1 needs a CPU target, such as 60%"]]
      : [];
  const needZero = (["idle", "sleep", "wait"] as const).filter((key) => fields[key] !== undefined);
  if (needZero.length > 0)
    return needZero.map((key) => [
      key,
      `applies only to replicas that sleep: set min to 0, or remove ${key}`,
    ]);
  return (["max", "cpu"] as const)
    .filter((key) => fields[key] === undefined)
    .map((key) => [key, `${key} is missing: it is required unless min is 0`]);
}

function scalingOf({ min, max = 1, cpu, ...given }: ScaleFields): Scaling {
  const {
    sleep: mode = sleepDefaults.mode,
    idle: idleMs = sleepDefaults.idleMs,
    wait: waitMs = sleepDefaults.waitMs,
  } = given;
  return {
    ...(cpu === undefined ? {} : { scale: { min: Math.max(1, min), max, cpuPercent: cpu } }),
    ...(min === 0 ? { sleep: { mode, idleMs, waitMs } } : {}),
  };
}

function writtenScaling({ scale, sleep }: Scaling): Written | undefined {
  const range = scale && { min: `${scale.min}`, max: `${scale.max}`, cpu: `${scale.cpuPercent}%` };
  if (sleep === undefined) return range;
  const { mode, idleMs, waitMs } = sleep;
  return { ...range, min: "0", idle: formatDuration(idleMs), sleep: mode, wait: formatDuration(waitMs) };
}

export const scaleForm: Form<Scaling | undefined> = {
  schema: v.optional(
    v.pipe(
      scaleFields,
      v.rawTransform(({ dataset: { value }, addIssue }) => {
        for (const [key, message] of memberErrors(value))
          addIssue({ message, ...omitUndefined({ path: issuePath(value, [key]) }) });
        return scalingOf(value);
      }),
    ),
  ),
  write: writtenScaling,
};

export const scaleFlags: readonly Flag[] = [
  {
    usage: "--scale-min <number>",
    help: "minimum number of replicas for autoscaling; 0 lets an idle replica sleep (default: 1)",
    member: "min",
    check: parseReplicas,
    conflicts: "replicas",
  },
  {
    usage: "--scale-max <number>",
    help: "maximum number of replicas for autoscaling",
    member: "max",
    check: parseMax,
    conflicts: "replicas",
  },
  {
    usage: "--scale-cpu <percentage>",
    help: "target average use of a replica's reserved CPU, such as 60%",
    member: "cpu",
    check: parsePercent,
    conflicts: "replicas",
  },
  {
    usage: "--scale-idle <duration>",
    help: `with --scale-min 0: how long a replica is unused before it sleeps (default: ${formatDuration(sleepDefaults.idleMs)})`,
    member: "idle",
    check: parseIdle,
    conflicts: "replicas",
  },
  {
    usage: "--scale-sleep <mode>",
    help: `with --scale-min 0: how a replica sleeps (default: ${sleepDefaults.mode})`,
    member: "sleep",
    choices: sleepModes,
    conflicts: "replicas",
  },
  {
    usage: "--scale-wait <duration>",
    help: `with --scale-min 0: how long clients are held while a replica wakes (default: ${formatDuration(sleepDefaults.waitMs)})`,
    member: "wait",
    check: parseWait,
    conflicts: "replicas",
  },
];

/**
 * Returns whether the manifest as written sets both `scale` and a non-zero `replicas`. (`replicas: 0` is
 * allowed, and stops the deployment.) The parsed spec cannot show this, because the schema fills in a default
 * for `replicas`.
 */
export function hasReplicasWithScale(manifest: unknown): boolean {
  const given = v.safeParse(v.object({ scale: v.object({}), replicas: v.string() }), manifest);
  return given.success && Number(given.output.replicas) !== 0;
}
