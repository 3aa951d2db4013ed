/** Schema and flags for `scale`, the autoscaling settings. */
import * as v from "valibot";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import { cpuPercentMax, type Scale } from "../../model/deployment/autoscaling.ts";
import { closedObject } from "../validation/check.ts";
import { parseReplicas } from "../values/fields.ts";
import type { Flag, Form } from "../tables/field.ts";
import { field, parsedText } from "./text-schemas.ts";

function parseBound(text: string): Outcome<number, string> {
  const bound = parseReplicas(text);
  return bound.ok && bound.value === 0
    ? refused(
        "is less than 1: with no replicas there is no load to measure, so autoscaling could not scale up again",
      )
    : bound;
}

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

const bound = parsedText("a whole number", parseBound);

const scaleFields = closedObject({
  min: v.optional(
    field(bound, {
      type: "whole number",
      meaning: "Minimum number of replicas. Must be at least 1.",
      example: "2",
    }),
    "1",
  ),
  max: field(bound, {
    type: "whole number",
    meaning: "Maximum number of replicas. Quotas are charged for this number.",
    example: "10",
  }),
  cpu: field(parsedText("a percentage such as 60%", parsePercent), {
    type: "percentage",
    meaning:
      "Target CPU utilization, as a percentage of the CPU that a replica reserves. Averaged over the ready replicas and over one minute.",
    example: "60%",
  }),
});

export const scaleForm: Form<Scale | undefined> = {
  schema: v.optional(
    v.pipe(
      scaleFields,
      v.transform(({ min, max, cpu }): Scale => ({ min, max, cpuPercent: cpu })),
    ),
  ),
  write: ({ min, max, cpuPercent }) => ({ min: `${min}`, max: `${max}`, cpu: `${cpuPercent}%` }),
};

export const scaleFlags: readonly Flag[] = [
  {
    usage: "--scale-min <number>",
    help: "minimum number of replicas for autoscaling (default: 1)",
    member: "min",
    check: parseBound,
    conflicts: "replicas",
  },
  {
    usage: "--scale-max <number>",
    help: "maximum number of replicas for autoscaling",
    member: "max",
    check: parseBound,
    conflicts: "replicas",
  },
  {
    usage: "--scale-cpu <percentage>",
    help: "target average use of a replica's reserved CPU, such as 60%",
    member: "cpu",
    check: parsePercent,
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
