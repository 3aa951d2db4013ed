/**
 * The leases under which the replicas of an exclusive deployment run. Nodes renew the leases periodically.
 * The leader grants a lease only after a quorum has confirmed its leadership. A slot is reassigned only after
 * every lease that this leader or an earlier one may have granted for that slot has expired. `early-break.ts` has
 * the one exception.
 *
 * The leader and the node each measure the lease on their own clock, so clocks are never compared. The node
 * starts counting before it sends its request, so the lease expires on the node first.
 */
import type { PromiseId } from "../../../model/ids.ts";
import { hasPredecessor } from "../../../model/cohort/ancestry.ts";
import { expiryWaitMs, type DurationChange, type LeaseGrant } from "../../../model/cohort/lease.ts";
import type { Instant } from "../../machine.ts";
import type { CohortInput } from "../messages.ts";
import { hasRun } from "../scheduling/data-nodes.ts";
import { bootstrapTerm } from "../bootstrap.ts";
import { isOccupying, type CohortState } from "../state.ts";
import { earlier, type LeaderStep } from "./leader-step.ts";
import { hasCopies } from "../storage/records.ts";

/** Replicas with replicated volumes keep their leases while an update removes `copies` and the guarantee. */
export function usesLeases(state: CohortState): boolean {
  return state.spec.guarantee !== undefined || hasCopies(state);
}

export class Leases {
  /**
   * The latest time at which each promise's lease may have been granted. For a lease from an earlier leader,
   * the value is the time at which this leader took over, because no earlier leader could grant a lease after
   * that.
   */
  readonly #grantedAt = new Map<PromiseId, Instant>();
  /** Promises that their nodes no longer report. */
  readonly #missing = new Set<PromiseId>();
  #hasBegun = false;
  /**
   * No lease is granted before this time, because replicas of a previous cohort may still run on their last
   * lease.
   */
  #opensAt: Instant | undefined;
  #deadline: Instant | undefined;

  deadline(): Instant | undefined {
    return this.#deadline;
  }

  /**
   * Starts tracking leases. Called once this leader may act, when no other node can grant leases any more.
   */
  begin({ state, now }: Pick<LeaderStep, "state" | "now">, term: number): void {
    if (this.#hasBegun) return;
    this.#hasBegun = true;
    if (!usesLeases(state)) return;
    const isNew = [...state.promises.values()].every(({ phase }) => !hasRun(phase));
    if (hasPredecessor(state) && isNew) this.#opensAt = now + expiryWaitMs(state.priorLeaseMs);
    // No lease can have been granted before the first leader's term.
    for (const { id, stage } of state.promises.values())
      if (term > bootstrapTerm || stage !== "awarded") this.#grantedAt.set(id, now);
  }

  /**
   * Grants leases and returns the promises that got one. A node that counts as dead (`isLost`) gets no lease.
   */
  grant(
    step: LeaderStep,
    { node, promises, changes = [] }: Extract<CohortInput, { readonly kind: "lease-asked" }>,
    isGivenUp: (promise: PromiseId) => boolean,
  ): LeaseGrant {
    const { state, now, isLost } = step;
    // A deployment that is being deleted gets no renewals, so a new deployment with its name waits for at
    // most one lease period.
    const isOpen = state.status === "active" && now >= (this.#opensAt ?? now);
    if (!this.#hasBegun || !isOpen || isLost(node)) return { promises: [] };
    const granted = promises.filter((id) => {
      const promise = state.promises.get(id);
      return promise?.node === node && isOccupying(promise) && !isGivenUp(id) && !this.#missing.has(id);
    });
    for (const id of granted) this.#grantedAt.set(id, now);
    const renewed = new Set(granted);
    proposeDurations(
      step,
      changes.filter(({ promise }) => renewed.has(promise)),
    );
    const durations = granted.flatMap((promise) => {
      const duration = state.promises.get(promise)?.leaseDuration;
      return duration === undefined ? [] : [{ promise, ...duration }];
    });
    return { promises: granted, ...(durations.length > 0 && { durations }) };
  }

  isLeased(state: CohortState, promise: PromiseId, now: Instant): boolean {
    if (!usesLeases(state)) return false;
    return !this.#hasBegun || now < this.#expiry(state, promise);
  }

  #expiry(state: CohortState, promise: PromiseId): Instant {
    const grantedAt = this.#grantedAt.get(promise) ?? -Infinity;
    return grantedAt + expiryWaitMs(state.promises.get(promise)?.leaseDuration?.ms);
  }

  /**
   * Records that the node no longer reports the promise. The slot stays occupied until the lease expires,
   * because the node may not have discovered its running containers yet.
   */
  missing(promise: PromiseId): void {
    this.#missing.add(promise);
  }

  /** Returns the missing promises whose lease has expired, and sets the deadline for the next check. */
  advance({ state, now, isLost, isLeased }: LeaderStep): readonly PromiseId[] {
    this.#deadline = undefined;
    for (const id of this.#grantedAt.keys()) if (!state.promises.has(id)) this.#grantedAt.delete(id);
    const over: PromiseId[] = [];
    for (const id of this.#missing) {
      const promise = state.promises.get(id);
      if (promise === undefined || !isOccupying(promise)) this.#missing.delete(id);
      else if (!isLeased(id)) over.push(id);
    }
    for (const id of this.#grantedAt.keys()) {
      const { node, isBrokenEarly = false } = state.promises.get(id) ?? {};
      const isWaitedFor = isBrokenEarly || this.#missing.has(id) || (node !== undefined && isLost(node));
      const expiry = this.#expiry(state, id);
      if (isWaitedFor && now < expiry) this.#deadline = earlier(this.#deadline, expiry);
    }
    return over;
  }
}

function proposeDurations(step: LeaderStep, changes: readonly DurationChange[]): void {
  // An entry in flight may change the durations that are compared here. The node repeats its request.
  if (step.isInFlight("answer")) return;
  const leaseDurations = changes
    .filter(
      ({ promise, replaces }) => (step.state.promises.get(promise)?.leaseDuration?.id ?? 0) === replaces,
    )
    .map(({ promise, ms, id }) => ({ promise, ms, id }));
  if (leaseDurations.length > 0) step.propose({ kind: "answer", promised: [], refused: [], leaseDurations });
}
