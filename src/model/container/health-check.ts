/** Converts a Docker health check, from an image or a Compose file, to an equivalent readiness probe. */
import type { Probe } from "./probe.ts";

/** Omitted fields have Docker's defaults. */
export interface HealthCheck {
  /** Run inside the container; exit code 0 is success. */
  readonly command: readonly string[];
  readonly intervalMs?: number;
  readonly timeoutMs?: number;
  /** Consecutive failures after which the container is unhealthy. */
  readonly retries?: number;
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
 * and is not restarted. Docker's start period needs no equivalent, because failures before the first success
 * have no effect.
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
 * Returns whether the probe follows Docker's timing, in which the period runs from the end of one check to
 * the start of the next. The timeout of such a probe may exceed its period.
 */
export function isHealthCheck(purpose: string, { action }: Probe): boolean {
  return purpose === "readiness" && action.kind === "exec";
}
