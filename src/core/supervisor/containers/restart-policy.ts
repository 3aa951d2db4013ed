/**
 * Restart policy and backoff for exited containers, and for failed operations such as image pulls and starts.
 */
import { causeText, type Cause } from "../../../model/causes/cause.ts";
import type { RestartPolicy } from "../../../model/deployment/spec.ts";
import type { ObservedContainer } from "../protocol.ts";
import type { SupervisorOptions } from "../options.ts";
import { backoffMs } from "../../../model/backoff.ts";

/** Returns true if the policy restarts an exited container. An unknown exit code counts as a failure. */
export function shouldRestart(policy: RestartPolicy, exitCode: number | undefined): boolean {
  switch (policy) {
    case "always":
      return true;
    case "on-failure":
      return exitCode !== 0;
    case "never":
      return false;
  }
}

/**
 * Returns the restart delay after `crashes` consecutive exits: 0 for the first, then doubling from
 * `backoffMinMs`.
 */
export function crashDelayMs(crashes: number, options: SupervisorOptions): number {
  return crashes <= 1 ? 0 : doubled(crashes - 2, options);
}

/** Returns the retry delay after `failures` consecutive failed operations. */
export function failureDelayMs(failures: number, isPermanent: boolean, options: SupervisorOptions): number {
  const delay = doubled(failures - 1, options);
  return isPermanent ? Math.max(delay, options.permanentBackoffMs) : delay;
}

function doubled(times: number, options: SupervisorOptions): number {
  // Cap the exponent, so that a large failure count cannot overflow.
  return backoffMs(options.backoffMinMs, options.backoffMaxMs, times);
}

/** Returns the cause of a container's exit. */
export function describeExit(status: ObservedContainer | undefined): Cause {
  if (status?.message !== undefined) return status.message;
  if (status?.oomKilled === true) return causeText("oom-killed");
  if (status?.exitCode === undefined) return causeText("exit-unobserved");
  return causeText("exited", { code: status.exitCode });
}
