/** Converts a Docker health check, from an image or a Compose file, to an equivalent readiness probe. */
import { readyWithinMsDefault } from "../deployment/update-policy.ts";
import type { Probe } from "./probe.ts";

/** Omitted fields have Docker's defaults. */
export interface HealthCheck {
  /** Run inside the container; exit code 0 is success. */
  readonly command: readonly string[];
  readonly intervalMs?: number;
  readonly timeoutMs?: number;
  /** Consecutive failures after which the container is unhealthy. */
  readonly retries?: number;
  /** The time after the start in which failures do not count. */
  readonly startPeriodMs?: number;
}

const durationMsDefault = 30_000;
const retriesDefault = 3;
/**
 * Maximum delay before the first check. A container is usually healthy long before the first interval has
 * passed.
 */
const firstMsMax = 1_000;

/**
 * Returns the readiness probe for a Docker health check. As in Docker, an unhealthy container gets no traffic
 * and is not restarted. The start period only extends the time that an update waits for readiness.
 */
export function probeOf({ command, intervalMs = durationMsDefault, timeoutMs, retries }: HealthCheck): Probe {
  return {
    action: { kind: "exec", command },
    initialDelayMs: Math.min(intervalMs, firstMsMax),
    periodMs: intervalMs,
    timeoutMs: timeoutMs ?? durationMsDefault,
    successThreshold: 1,
    failureThreshold: retries ?? retriesDefault,
  };
}

/**
 * Returns by how much the time that Docker gives a container to become healthy exceeds the default `readyWithin`.
 * Most checks have no such excess.
 */
export function startGraceMsOf(check: HealthCheck): number {
  const { periodMs, failureThreshold } = probeOf(check);
  return Math.max(0, (check.startPeriodMs ?? 0) + periodMs * failureThreshold - readyWithinMsDefault);
}

/**
 * Returns whether the probe follows Docker's timing, in which the period runs from the end of one check to
 * the start of the next. The timeout of such a probe may exceed its period.
 */
export function isHealthCheck(purpose: string, { action }: Probe): boolean {
  return purpose === "readiness" && action.kind === "exec";
}
