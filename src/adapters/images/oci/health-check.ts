/**
 * Parser for `Healthcheck` in an image config. The field is a Docker extension that the OCI spec only
 * reserves. Docker and BuildKit write it into both Docker and OCI images; other builders omit it.
 */
import * as v from "valibot";
import type { HealthCheck } from "../../../model/container/health-check.ts";

/** A duration in nanoseconds; 0 means the default. */
const durationSchema = v.nullish(v.pipe(v.number(), v.minValue(0)), 0);

const healthSchema = v.object({
  Test: v.array(v.string()),
  Interval: durationSchema,
  Timeout: durationSchema,
  StartPeriod: durationSchema,
  Retries: v.nullish(v.pipe(v.number(), v.integer(), v.minValue(0)), 0),
});

const shellSchema = v.pipe(v.array(v.string()), v.minLength(1));

/** Returns undefined if the health check is absent or invalid, so that the image can still run. */
export function parseHealthCheck(health: unknown, shell: unknown): HealthCheck | undefined {
  const parsed = v.safeParse(healthSchema, health);
  if (!parsed.success) return undefined;
  const { Test, Interval, Timeout, StartPeriod, Retries } = parsed.output;
  const command = commandOf(Test, v.is(shellSchema, shell) ? shell : ["/bin/sh", "-c"]);
  if (command === undefined) return undefined;
  return {
    command,
    ...(Interval === 0 ? {} : { intervalMs: millisOf(Interval) }),
    ...(Timeout === 0 ? {} : { timeoutMs: millisOf(Timeout) }),
    ...(StartPeriod === 0 ? {} : { startPeriodMs: millisOf(StartPeriod) }),
    ...(Retries === 0 ? {} : { retries: Retries }),
  };
}

function commandOf(
  [kind, ...args]: readonly string[],
  shell: readonly string[],
): readonly string[] | undefined {
  if (args.length === 0) return undefined;
  if (kind === "CMD") return args;
  return kind === "CMD-SHELL" ? [...shell, ...args] : undefined;
}

function millisOf(nanoseconds: number): number {
  return Math.max(1, Math.round(nanoseconds / 1e6));
}
