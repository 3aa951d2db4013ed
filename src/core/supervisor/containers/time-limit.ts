/**
 * Enforces the time limit of a replica or of a job attempt on the node itself, so that the limit also applies
 * when no leader is reachable.
 */
import { causeText } from "../../../model/causes/cause.ts";
import type { Instant } from "../../machine.ts";
import { beginStop } from "./exits.ts";
import { isSidecar } from "./part.ts";
import { stopSidecars } from "./sidecars.ts";
import { mayRun } from "../reconcile/next-step.ts";
import {
  entryOf,
  setExit,
  setPartMessage,
  updateContainerEntry,
  updateEntry,
  type Instance,
} from "../promises/instance.ts";

const killedExitCode = 137;

/** Stops containers that have exceeded the time limit. Returns the deadline if it is still in the future. */
export function enforceTimeLimit(instance: Instance, now: Instant, wallMs: number): Instant | undefined {
  const { terms, desired, phase, sinceMs } = instance.entry;
  const limitMs = Math.min(terms.run?.timeLimitMs ?? Infinity, terms.template.timeLimitMs ?? Infinity);
  if (limitMs === Infinity || desired !== "running") return undefined;
  const startedMs = instance.entry.startedMs ?? (phase === "running" ? sinceMs : wallMs);
  if (instance.entry.startedMs === undefined) {
    if (!instance.parts.some(({ hasStarted }) => hasStarted)) return undefined;
    updateEntry(instance, { startedMs });
  }
  // Only the wall clock covers the time before this agent started.
  instance.limitAt ??= now + limitMs - Math.max(0, wallMs - startedMs);
  if (now < instance.limitAt) return instance.limitAt;
  const cause = causeText("time-limit", { seconds: limitMs / 1_000 });
  for (const part of instance.parts) {
    const { isDone, exitCode, lastEnd } = entryOf(instance, part);
    if (part.state.kind === "running") beginStop(part, cause, now);
    // Outside a job, only the exit code shows that the replica has failed.
    const seemsSuccessful = terms.run === undefined && exitCode === 0 && lastEnd === cause;
    if ((isDone && !seemsSuccessful) || mayRun(part) || part.inFlight !== undefined || isSidecar(part))
      continue;
    // An unknown exit code would make a job's attempt count as lost.
    setExit(instance, part, { exitCode: exitCode || killedExitCode, oomKilled: false, cause });
    setPartMessage(instance, part, cause);
    updateContainerEntry(instance, part, { isDone: true });
  }
  stopSidecars(instance, now);
  return undefined;
}
