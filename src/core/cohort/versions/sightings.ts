/**
 * How long the replicas of the wanted template have been as they are, by the steward's own clock: the one observation by which
 * an update goes on (trial.ts), and a version settles or fails (version-watch.ts). A new steward begins it anew.
 */
import type { PromiseId } from "../../../model/ids.ts";
import type { Instant } from "../../machine.ts";
import { isAvailable, isServing, type CohortState, type PromiseRecord } from "../state.ts";

export interface Sighting {
  /** `waiting`: no program of it has begun, or it does not serve any more. */
  readonly standing: "waiting" | "unwell" | "well";
  /** Since when it stands so. A restart ends being well; one that never is ready is not so for longer by it. */
  readonly since: Instant;
  /** Its restarts when it was last seen well or at its end. */
  readonly wellAtRestarts: number | undefined;
  /** It was started again after that. */
  readonly hasRelapsed: boolean;
}

export type Sightings = ReadonlyMap<PromiseId, Sighting>;

/** What is seen now, after `before`. Empty while no version comes out. */
export function sightingsOf(state: CohortState, before: Sightings, now: Instant): Sightings {
  const sightings = new Map<PromiseId, Sighting>();
  if (state.rollout?.isUnderWay !== true && !isMixed(state)) return sightings;
  for (const promise of state.promises.values())
    if (promise.templateHash === state.templateHash)
      sightings.set(promise.id, sightingOf(promise, before.get(promise.id), now));
  return sightings;
}

/** The wanted template serves, and something is left of another one. */
export function isMixed({ promises, templateHash }: CohortState): boolean {
  const all = [...promises.values()];
  const fresh = all.filter((promise) => promise.templateHash === templateHash);
  return fresh.length < all.length && fresh.some(isServing);
}

function sightingOf(promise: PromiseRecord, before: Sighting | undefined, now: Instant): Sighting {
  const { restarts, phase } = promise;
  const standing = standingOf(promise);
  const hasRelapsed = restarts > (before?.wellAtRestarts ?? restarts);
  const isSame = before?.standing === standing && !(standing === "well" && hasRelapsed);
  return {
    standing,
    since: isSame ? before.since : now,
    wellAtRestarts: standing === "well" || phase === "completed" ? restarts : before?.wellAtRestarts,
    hasRelapsed,
  };
}

function standingOf(promise: PromiseRecord): Sighting["standing"] {
  if (isAvailable(promise)) return "well";
  return isServing(promise) && hasBegun(promise) ? "unwell" : "waiting";
}

/** Its images are there, and its init containers have done their work. */
function hasBegun({ phase, restarts, exitCode, imageDigest }: PromiseRecord): boolean {
  const hasStarted = restarts > 0 || exitCode !== undefined || imageDigest !== undefined;
  return phase === "running" || phase === "completed" || (phase === "backoff" && hasStarted);
}
