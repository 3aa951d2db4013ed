import { ok, refused, type Outcome } from "../../model/outcome.ts";
import { parseDuration } from "../../manifest/values/quantity.ts";

const timePattern =
  /^\d{4}-\d{2}-\d{2}(?:[Tt ]\d{2}:\d{2}(?::\d{2}(?:\.\d{1,9})?)?(?:[Zz]|[+-]\d{2}:\d{2})?)?$/;

/** Parses a duration before `nowMs`, or a date with an optional time, into wall-clock milliseconds. */
export function parseSince(text: string, nowMs: number): Outcome<number, string> {
  const duration = parseDuration(text);
  if (duration.ok) return ok(Math.max(0, nowMs - duration.value));
  const atMs = timePattern.test(text) ? Date.parse(text) : Number.NaN;
  return Number.isNaN(atMs) || atMs < 0
    ? refused("is neither a duration such as 10m nor a time such as 2026-01-31T12:00:00Z")
    : ok(atMs);
}
