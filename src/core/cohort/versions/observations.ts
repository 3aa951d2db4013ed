/**
 * Tracks how long each replica of the desired template has had its current health, on the leader's clock.
 * These observations decide when an update continues (trial.ts), when a version works (trial-status.ts), and
 * when it settles or fails (version-watch.ts). A new leader starts without observations.
 */
import type { PromiseId } from "../../../model/ids.ts";
import type { Instant } from "../../machine.ts";
import { isAvailable, isServing, type CohortState, type PromiseRecord } from "../state.ts";
import { findCause, isCause } from "../../../model/causes/parse.ts";

export interface Observation {
  /** `waiting` means that the replica has not started or has stopped serving. `well` means healthy. */
  readonly standing: "waiting" | "unwell" | "well";
  /**
   * The time since which the replica has had its current `standing`. A restart resets the time for a healthy
   * replica, but not for a replica that never became ready.
   */
  readonly since: Instant;
  /** The time at which this leader first saw the replica. */
  readonly firstSeenAt: Instant;
  /** The restart count when the replica was last seen healthy or completed. */
  readonly healthyAtRestarts: number | undefined;
  /** The replica has restarted since it was last seen healthy or completed. */
  readonly hasRelapsed: boolean;
  readonly hasEverRelapsed: boolean;
}

export type Observations = ReadonlyMap<PromiseId, Observation>;

/** Returns the observations updated from `before`. */
export function observationsOf(state: CohortState, before: Observations, now: Instant): Observations {
  const observations = new Map<PromiseId, Observation>();
  for (const promise of state.promises.values())
    if (promise.templateHash === state.templateHash)
      observations.set(promise.id, observationOf(promise, before.get(promise.id), now));
  return observations;
}

/** Returns whether the desired template is serving while replicas of another template remain. */
export function isMixed({ promises, templateHash }: CohortState): boolean {
  const all = [...promises.values()];
  const fresh = all.filter((promise) => promise.templateHash === templateHash);
  return fresh.length < all.length && fresh.some(isServing);
}

function observationOf(promise: PromiseRecord, before: Observation | undefined, now: Instant): Observation {
  const { restarts, phase } = promise;
  const standing = standingOf(promise);
  const hasRelapsed = restarts > (before?.healthyAtRestarts ?? restarts);
  const isSame = before?.standing === standing && !(standing === "well" && hasRelapsed);
  return {
    standing,
    since: isSame ? before.since : now,
    firstSeenAt: before?.firstSeenAt ?? now,
    healthyAtRestarts: standing === "well" || phase === "completed" ? restarts : before?.healthyAtRestarts,
    hasRelapsed,
    hasEverRelapsed: hasRelapsed || before?.hasEverRelapsed === true,
  };
}

/** Returns whether a replica's status message says that its time does not count towards `readyWithin`. */
export function isUnreadyByDesign(message: PromiseRecord["message"]): boolean {
  return isCause(message, "stopped-for-restore") || findCause(message, "in-start-period") !== undefined;
}

function standingOf(promise: PromiseRecord): Observation["standing"] {
  if (isAvailable(promise)) return "well";
  if (isUnreadyByDesign(promise.message)) return "waiting";
  return isServing(promise) && hasBegun(promise) ? "unwell" : "waiting";
}

/** Returns whether the replica's images are pulled and its init containers have finished. */
function hasBegun({ phase, restarts, exitCode, imageDigest }: PromiseRecord): boolean {
  const hasStarted = restarts > 0 || exitCode !== undefined || imageDigest !== undefined;
  return phase === "running" || phase === "completed" || (phase === "backoff" && hasStarted);
}
