/**
 * The reconciler: a pure function that computes the required changes from the replicated state and the set of
 * lost nodes (dead, or unknown to the membership protocol for too long). The same changes are returned until
 * they are applied, so the leader skips changes that are already in flight.
 */
import { causeText, type Cause } from "../../../model/causes/cause.ts";
import type { NodeId, PromiseId } from "../../../model/ids.ts";
import { isSpent } from "../run-once.ts";
import { isWantedSlot, wantedSlots } from "../slots.ts";
import { isAvailable, isOccupying, isServing, type CohortState, type PromiseRecord } from "../state.ts";
import { isOutdated } from "../versions/kept-versions.ts";
import { nextSurplus } from "../scheduling/ordered-slots.ts";

export interface Release {
  readonly promises: readonly PromiseId[];
  readonly reason: Cause;
}

export interface Wanted {
  /** Promises of lost nodes, by node. */
  readonly breaks: ReadonlyMap<NodeId, readonly PromiseId[]>;
  readonly releases: readonly Release[];
  /** The next outdated replica to replace. */
  readonly outdated: PromiseRecord | undefined;
  /** Unoccupied slots in ascending order, including those of lost nodes. */
  readonly missing: readonly number[];
}

/** The current limits on a rolling update. */
export interface Pace {
  /**
   * Whether a replica of the desired template has passed its trial period, so that running replicas may be
   * replaced.
   */
  readonly isTried: boolean;
  /** Maximum number of slots that may be updated at a time. */
  readonly parallel: number;
  /**
   * Returns whether a new replica has run for the whole period in which the update monitors it for failure.
   */
  readonly isWatched: (promise: PromiseRecord) => boolean;
  /**
   * Returns whether a replica on a lost node may still be running under its lease. If this function is
   * omitted, no replica has a lease.
   */
  readonly isLeased?: (promise: PromiseId) => boolean;
  /** The empty slots that wait for their turn to start, or for the node of their last replica. */
  readonly waiting?: ReadonlySet<number>;
  /** The number of empty slots that an ordered scale-down does not wait for. */
  readonly unschedulable?: number;
}

export function reconcile(state: CohortState, isLost: (node: NodeId) => boolean, pace: Pace): Wanted {
  const breaks = new Map<NodeId, PromiseId[]>();
  const bySlot = new Map<number, PromiseRecord>();
  let surplus: PromiseId[] = [];
  const wanted = new Set(state.status === "active" ? wantedSlots(state) : []);
  for (const promise of state.promises.values()) {
    if (!isOccupying(promise)) continue;
    const isWanted = wanted.has(promise.replica) && !isOutdated(state, promise);
    const isHeld = pace.isLeased?.(promise.id) === true || (isWanted && isSpent(state, promise));
    if (isLost(promise.node) && !isHeld) {
      const ids = breaks.get(promise.node);
      if (ids === undefined) breaks.set(promise.node, [promise.id]);
      else ids.push(promise.id);
      continue;
    }
    bySlot.set(promise.replica, promise);
    if (!wanted.has(promise.replica) && isServing(promise)) surplus.push(promise.id);
  }
  const missing = [...wanted].filter((slot) => !bySlot.has(slot) && pace.waiting?.has(slot) !== true);
  const isOrdered = state.spec.ordinals === "ordered" && state.status === "active";
  if (isOrdered) surplus = nextSurplus(state, bySlot, pace.unschedulable).map(({ id }) => id);
  // Ordered replicas finish scaling before an update stops a ready one.
  const isTried =
    pace.isTried && !(isOrdered && (bySlot.size > wanted.size || (pace.waiting?.size ?? 0) > 0));
  const releases: Release[] = [];
  if (surplus.length > 0)
    releases.push({
      promises: surplus,
      reason:
        state.status === "active"
          ? wanted.size === 1
            ? causeText("scaled-to-one")
            : causeText("scaled-down", { count: wanted.size })
          : causeText("deleted"),
    });
  const outdated = nextOutdated(state, bySlot, { ...pace, isTried, missing });
  return { breaks, releases, outdated, missing };
}

/**
 * Returns the next outdated promise to replace. Returns undefined while `parallel` slots are in progress:
 * empty, or holding a new replica that is not yet available or is still being monitored. Outdated replicas
 * that are not available are replaced first, even before the new template has passed its trial period.
 */
function nextOutdated(
  state: CohortState,
  bySlot: ReadonlyMap<number, PromiseRecord>,
  { isTried, parallel, isWatched, missing }: Pace & Pick<Wanted, "missing">,
): PromiseRecord | undefined {
  if (state.status !== "active") return undefined;
  let idle: PromiseRecord | undefined;
  let available: PromiseRecord | undefined;
  // Empty slots count against `parallel`, except those that the update did not empty and that the leader has
  // logged as unschedulable.
  const tolerated = state.unplaced.key === "" ? 0 : state.emptyOtherwise;
  // A slot for a start-first replacement always counts against `parallel`, even if it is unschedulable.
  const successors = new Set(
    [...state.replacements]
      .filter(([slot]) => bySlot.get(slot)?.templateHash !== state.templateHash)
      .map(([, successor]) => successor),
  );
  const awaited = missing.filter((slot) => successors.has(slot)).length;
  let inFlight = awaited + Math.max(0, missing.length - awaited - tolerated);
  for (const [slot, promise] of bySlot) {
    // Skip slots that are already being replaced.
    if (!isWantedSlot(state, slot) || state.replacements.has(slot)) continue;
    if (!isServing(promise) || !isOutdated(state, promise))
      inFlight += isAvailable(promise) && isWatched(promise) ? 0 : 1;
    else if (isAvailable(promise)) available = higher(available, promise);
    else idle = higher(idle, promise);
  }
  if (state.spec.update?.strategy === "recreate") return available ?? idle;
  return inFlight >= parallel ? undefined : (idle ?? (isTried ? available : undefined));
}

/**
 * Returns the promise with the higher slot number. Updates start at the highest slot, so that if the new
 * version fails, scaling down removes the failed replicas and keeps the running ones.
 */
function higher(a: PromiseRecord | undefined, b: PromiseRecord): PromiseRecord {
  return a === undefined || b.replica > a.replica ? b : a;
}
