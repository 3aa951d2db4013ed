/**
 * Handles container exits in the supervisor. The restart policy is applied exactly once per exit, whatever
 * the cause.
 */
import { causeText, type Cause } from "../../../model/causes/cause.ts";
import { isPlannedEnd } from "../../../model/cohort/promise.ts";
import type { Instant } from "../../machine.ts";
import {
  updateContainerEntry,
  entryOf,
  isCompleted,
  setExit,
  setPartMessage,
  type Instance,
} from "../promises/instance.ts";
import type { ObservedContainer } from "../protocol.ts";
import type { SupervisorOptions } from "../options.ts";
import { isSidecar, noRun, type Part } from "./part.ts";
import { crashDelayMs, describeExit, shouldRestart } from "./restart-policy.ts";
import { formatDuration } from "../../../format/duration.ts";
import { isStoppedForSleep } from "../sleep/state.ts";
import { pauseAfterMs } from "../../../model/jobs/job.ts";
import { isCause } from "../../../model/causes/parse.ts";

/** Records a container's exit. `status` is undefined if the container does not exist any more. */
export function containerEnded(
  instance: Instance,
  part: Part,
  status: ObservedContainer | undefined,
  now: Instant,
): void {
  const { state } = part;
  if (state.kind === "none" || state.kind === "ended") return;
  if (status?.isStoppedByGuard === true)
    beginStop(part, causeText("lease-expired", { cause: causeText("agent-down") }), now);
  const ranMs = state.kind === "running" ? now - state.since : 0;
  const exitCode = status?.exitCode;
  const remains = remainsOf(status);
  part.state = { kind: "ended", attempt: state.attempt, exitCode, ranMs, isSettled: false, remains };
  part.probes = [];
  updateContainerEntry(instance, part, { ready: false, hasStartedUp: false });
  if (isStoppedForSleep(instance, part)) return noteSlowStop(instance, part);
  const cause = part.ending?.cause ?? describeExit(status);
  setExit(instance, part, { exitCode, oomKilled: status?.oomKilled === true, cause });
  const output = status?.exitMessage;
  if (output !== undefined)
    updateContainerEntry(instance, part, { exitMessage: causeText("exit-message", { output }) });
  if (instance.entry.desired === "running") setPartMessage(instance, part, cause);
}

/** Warns about a container that needed SIGKILL for a sleep, because a wake waits for the stop to finish. */
function noteSlowStop(instance: Instance, part: Part): void {
  const { desired, terms } = instance.entry;
  if (instance.sleep === undefined) return;
  if (desired === "released" || part.ending?.sent !== "kill" || terms.template.stopTimeoutMs === 0) return;
  const timeout = formatDuration(terms.template.stopTimeoutMs);
  setPartMessage(instance, part, causeText("slow-stop", { timeout }));
}

export function remainsOf(status: ObservedContainer | undefined): "doubtful" | "logs" {
  return status?.phase === "unknown" && status.pid !== undefined ? "doubtful" : "logs";
}

/**
 * Treats a container as exited if it survives SIGKILL for too long. The supervisor then removes the container
 * as a last resort.
 */
export function abandonUnkillable(instance: Instance, part: Part, now: Instant): void {
  const { ending, state } = part;
  if (state.kind !== "running" || part.inFlight !== undefined) return;
  if (ending?.sent !== "kill" || now < ending.until) return;
  containerEnded(instance, part, undefined, now);
  if (part.state.kind === "ended") part.state = { ...part.state, remains: "doubtful" };
}

/**
 * Applies the restart policy to an exit, once no runtime operation is in flight for the container. Returns
 * the cause of the exit on the first call, and undefined afterwards. The policy does not apply to a stop for
 * a sleep.
 */
export function applyRestartPolicy(
  instance: Instance,
  part: Part,
  now: Instant,
  options: SupervisorOptions,
): Cause | undefined {
  const { state } = part;
  if (state.kind !== "ended" || state.isSettled || state.remains === "doubtful") return undefined;
  if (part.inFlight !== undefined || instance.entry.desired === "released") return undefined;
  const isForSleep = isStoppedForSleep(instance, part);
  part.state = state.remains === "nothing" ? noRun : { ...state, isSettled: true };
  if (isForSleep || state.ranMs >= options.backoffResetMs) part.crashes = 0;
  if (isForSleep) {
    part.ending = undefined;
    return undefined;
  }
  const entry = entryOf(instance, part);
  const cause = entry.message ?? causeText("ended");
  // A container that exited without ever running is a failed start, which is retried under every restart
  // policy.
  const hasRun = entry.startedAttempt === state.attempt;
  // A stop initiated by the node counts as a failure, regardless of the exit code.
  const exitCode = part.ending === undefined ? state.exitCode : undefined;
  part.ending = undefined;
  if (hasRun && (isFinal(instance, part, exitCode) || (isCause(cause, "time-limit") && !isSidecar(part)))) {
    updateContainerEntry(instance, part, { isDone: true });
    if (part.isInit && exitCode === 0) {
      setPartMessage(instance, part, undefined);
      // Reset the retry count, because the init container runs again if the replica's network is recreated.
      if (entry.retries !== undefined) updateContainerEntry(instance, part, { retries: 0 });
    }
    return cause;
  }
  const { restartLimit } = instance.entry.terms.template;
  if (hasRun && restartLimit !== undefined && !isPlannedEnd(cause) && !isSidecar(part)) {
    const retries = entry.retries ?? 0;
    if (retries >= restartLimit) {
      updateContainerEntry(instance, part, { isDone: true });
      setPartMessage(instance, part, causeText("restart-limit", { cause, limit: restartLimit }));
      return cause;
    }
    updateContainerEntry(instance, part, { retries: retries + 1 });
  }
  const { run } = instance.entry.terms;
  const isRetry = run !== undefined && hasRun && !isSidecar(part);
  // These stops are not crashes, and the next start waits for the end of their cause. For a job, an expired
  // lease is a failed try.
  if (isPlannedEnd(cause) || (isCause(cause, "lease-expired") && !isRetry)) return cause;
  part.crashes++;
  const delayMs = isRetry ? pauseAfterMs(part.crashes, run.backoffMs) : crashDelayMs(part.crashes, options);
  if (delayMs > 0) part.retryAt = Math.max(part.retryAt ?? now, now + delayMs);
  return cause;
}

/**
 * Returns true if the container must not restart. An init container is finished after success, or after any
 * exit under `restart: never`. A sidecar always restarts, until `stopSidecars` stops it permanently.
 */
function isFinal(instance: Instance, part: Part, exitCode: number | undefined): boolean {
  const { restart } = instance.entry.terms.template;
  if (part.isInit) return exitCode === 0 || restart === "never";
  return !isSidecar(part) && !shouldRestart(restart, exitCode);
}

/**
 * Allocates a new attempt number for the container's next run. The number is part of the container ID, so an
 * ID is never reused (invariant K5 in docs/internals/protocols/supervisor.md).
 */
export function renewAttempt(instance: Instance, part: Part): void {
  if (part.isAttemptFresh || part.inFlight !== undefined) return;
  if (instance.entry.desired === "released" || isCompleted(instance)) return;
  const { attempt, isDone } = entryOf(instance, part);
  if (isDone || part.state.kind === "running" || part.state.kind === "created") return;
  updateContainerEntry(instance, part, { attempt: attempt + 1 });
  part.isAttemptFresh = true;
  instance.isDirty = true;
}

/**
 * Requests a restart of the container and resets its crash backoff. A running container is stopped first, and
 * a container in backoff starts immediately.
 */
export function restartRun(part: Part, cause: Cause, now: Instant): void {
  part.crashes = 0;
  if (part.state.kind === "running") beginStop(part, cause, now);
  else part.retryAt = undefined;
}

/**
 * Starts to stop a container. If the promise is still active after the exit, the restart policy decides
 * whether the container runs again.
 */
export function beginStop(part: Part, cause: Cause | undefined, now: Instant, timeoutMs?: number): void {
  part.ending ??= { sent: "nothing", until: now, killAt: undefined, cause, timeoutMs };
}
