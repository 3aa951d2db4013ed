/**
 * Enforces the time limit of a job attempt on the node itself, so that the limit also applies when no leader
 * is reachable.
 */
import { causeText } from "../../../model/causes/cause.ts";
import type { Instant } from "../../machine.ts";
import { beginStop } from "./exits.ts";
import type { Instance } from "../promises/instance.ts";

/** Stops containers that have exceeded the time limit. Returns the deadline if it is still in the future. */
export function enforceTimeLimit(instance: Instance, now: Instant, wallMs: number): Instant | undefined {
  const { terms, desired, phase, sinceMs } = instance.entry;
  const limitMs = terms.run?.timeLimitMs;
  if (limitMs === undefined || desired !== "running") return undefined;
  const running = instance.parts.filter(({ state }) => state.kind === "running");
  if (running.length === 0) return undefined;
  // Use the wall clock to subtract the time that the attempt ran before this agent started. The monotonic
  // clock does not cover that time.
  instance.limitAt ??= now + limitMs - (phase === "running" ? Math.max(0, wallMs - sinceMs) : 0);
  if (now < instance.limitAt) return instance.limitAt;
  for (const part of running) beginStop(part, causeText("time-limit", { seconds: limitMs / 1_000 }), now);
  return undefined;
}
