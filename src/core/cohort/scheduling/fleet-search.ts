/**
 * Decides when a leader with a partial view searches the fleet for more nodes. The driver subscribes to the
 * nodes that it finds, so the other controllers see them as ordinary members.
 */
import { callNeedsOf } from "../../../model/deployment/template.ts";
import type { NodeId } from "../../../model/ids.ts";
import {
  bestPreference,
  isEverywhere,
  specMisfit,
  specPreference,
  type NodeAttributes,
} from "../../../model/scheduling/constraints.ts";
import type { PlacementRequest, Refusal } from "../../../model/scheduling/offers.ts";
import { desiredReplicas } from "../../../model/deployment/replica-count.ts";
import type { Instant } from "../../machine.ts";
import type { Controller, LeaderStep } from "../leader/leader-step.ts";
import { isOccupying, isServing } from "../state.ts";
import { backoffMs } from "../../../model/backoff.ts";
import { followedPrimary } from "../shared-volumes/volume-nodes.ts";

const retryMs = { min: 2_000, max: 5 * 60_000 };
/** How often `everywhere` searches, and how long unused nodes stay in the view. */
const intervalMs = 60_000;

export class FleetSearch implements Controller {
  isPending = false;
  /** The share of the nodes that responded to the last search. */
  coverage = 1;
  #attempt = 0;
  #nextAt: Instant = 0;
  #releaseAt: Instant | undefined;
  #deadline: Instant | undefined;

  /** Starts a search unless it is in backoff. Returns true if the caller should wait for the result. */
  widen(step: LeaderStep, request: PlacementRequest, refusals: readonly Refusal[] = []): boolean {
    if (step.fleet.partial === undefined) return false;
    this.#releaseAt = step.now + intervalMs;
    if (this.isPending || step.now < this.#nextAt) return this.isPending;
    this.isPending = true;
    this.#nextAt = Infinity;
    step.emit({
      kind: "search",
      request,
      home: refusals.find(({ home: dataNode }) => dataNode !== undefined)?.home,
    });
    return true;
  }

  finished({ state, now }: LeaderStep, coverage: number): void {
    this.isPending = false;
    this.coverage = coverage;
    const pauseMs = backoffMs(retryMs.min, retryMs.max, this.#attempt++);
    const everywhereMs = coverage < 1 ? Math.min(pauseMs, intervalMs) : intervalMs;
    this.#nextAt = Math.min(this.#nextAt, now + (isEverywhere(state.spec.place) ? everywhereMs : pauseMs));
  }

  resetBackoff(): void {
    this.#attempt = 0;
    this.#nextAt = 0;
  }

  deadline(): Instant | undefined {
    return this.isPending ? undefined : this.#deadline;
  }

  advance(step: LeaderStep): void {
    const { state, fleet, now } = step;
    if (fleet.partial === undefined) return;
    if (isEverywhere(state.spec.place) && desiredReplicas(state) > 0) {
      this.widen(step, { deployment: state.deployment, count: 1, ...callNeedsOf(state.spec) });
      this.#deadline = this.#nextAt;
      return;
    }
    if (!this.isPending && now >= (this.#releaseAt ?? Infinity)) {
      // During an update, a node without a promise may still be pulling the images.
      const isUpdating = state.promises
        .values()
        .some((one) => isServing(one) && one.templateHash !== state.templateHash);
      this.#releaseAt = isUpdating ? now + intervalMs : undefined;
      if (!isUpdating) step.emit({ kind: "end-search" });
    }
    this.#deadline = this.#releaseAt;
  }
}

/** Drops the items whose nodes would exceed the limit of holders, which only a partial view has. */
export function withinHolderLimit<T>(
  { state, fleet, options }: LeaderStep,
  items: readonly T[],
  nodeOf: (item: T) => NodeId,
): readonly T[] {
  if (fleet.partial === undefined) return items;
  const holders = new Set(
    state.promises
      .values()
      .filter(isOccupying)
      .map(({ node }) => node),
  );
  let left = options.holdersMax - holders.size;
  return items.filter((item) => holders.has(nodeOf(item)) || left-- > 0);
}

/** Returns true with a partial view, except in a failover, which takes the first offers from the view. */
export function mayTakeTime({ state, fleet }: LeaderStep, missing: readonly number[]): boolean {
  return (
    fleet.partial !== undefined && !state.promises.values().some(({ replica }) => missing.includes(replica))
  );
}

/** Returns whether a search should precede the offers, to give each slot a preferred node of its own. */
export function isViewTooSmall(
  step: LeaderStep,
  nodes: readonly NodeAttributes[],
  missing: readonly number[],
): boolean {
  if (!mayTakeTime(step, missing) || followedPrimary(step) !== undefined) return false;
  const { spec, promises } = step.state;
  const { runtime, volumes } = callNeedsOf(spec);
  const held = new Set(promises.values().map(({ node }) => node));
  const free = nodes.filter((node) => !held.has(node.id) && specMisfit(spec, node) === undefined);
  const ideal = free.filter((node) => specPreference(spec, node) === bestPreference(spec.place, runtime));
  return ideal.length < missing.length && volumes === undefined;
}
