/**
 * The leader's in-memory view of a store's locks for one term: the wait queue and each holder's lease. The
 * rules are in docs/internals/protocols/locks.md.
 */
import { hasPredecessor, type Origin } from "../../../model/cohort/ancestry.ts";
import { leaseWaitMs } from "../../../model/cohort/lease.ts";
import { lockBeatMs, locksMax, waitersMax } from "../../../model/storage/lock.ts";
import type { Claim, ClaimResponse, Holding, Leaving, Locks } from "../../../model/storage/lock.ts";
import type { Instant } from "../../machine.ts";
import { earlier } from "../leader/leader-step.ts";
import type { LocksChange } from "./apply-locks.ts";

export interface LockView {
  readonly now: Instant;
  readonly state: Origin & { readonly locks?: Locks | undefined; readonly status: string };
}

/** Time for which a waiter keeps its position in the queue after its last request. */
const waiterTimeoutMs = 2 * lockBeatMs;

export class LockManager {
  /** Waiters by claim ID, in order of their first request. */
  readonly #waiters = new Map<string, { readonly claim: Claim; readonly until: Instant }>();
  /** By fencing token, the time by which the holder has certainly stopped. */
  readonly #expiresAt = new Map<number, Instant>();
  /** Fencing tokens whose release has been proposed. Their leases are never renewed. */
  readonly #releasing = new Set<number>();
  /**
   * Clients that have left, by claim ID. They are remembered because a request that such a client sent
   * earlier may still be in flight.
   */
  readonly #left = new Map<string, Instant>();
  #epoch: number | undefined;
  #opensAt: Instant = 0;
  #deadline: Instant | undefined;

  deadline(): Instant | undefined {
    return this.#deadline;
  }

  /**
   * Handles a request to acquire or renew a lock. Call this only after a quorum has confirmed leadership
   * since the request arrived.
   */
  claim(view: LockView, claim: Claim): ClaimResponse {
    this.#refresh(view);
    const { now, state } = view;
    if (state.status !== "active" || this.#left.has(claim.id)) return { kind: "over" };
    const held = state.locks?.held ?? [];
    const holder = held.find(({ lock }) => lock === claim.lock);
    if (holder?.id === claim.id && !this.#releasing.has(holder.fence)) {
      this.#expiresAt.set(holder.fence, now + leaseWaitMs);
      return { kind: "held", fence: holder.fence };
    }
    if (!this.#waiters.has(claim.id)) {
      if (this.#waiters.size >= waitersMax) return { kind: "full", of: "waiters" };
      const claims = [claim, ...held, ...this.#waiters.values().map((one) => one.claim)];
      if (holder === undefined && new Set(claims.map(({ lock }) => lock)).size > locksMax)
        return { kind: "full", of: "locks" };
    }
    this.#waiters.set(claim.id, { claim, until: now + waiterTimeoutMs });
    const isFree = holder === undefined || this.#releasing.has(holder.fence) || this.#left.has(holder.id);
    return { kind: "waiting", ...(isFree ? {} : { by: holder.by }) };
  }

  /** Records that the client has stopped its work and no longer holds or waits for the lock. */
  leave({ now, state }: LockView, leaving: Leaving): void {
    const id =
      "id" in leaving
        ? leaving.id
        : state.locks?.held.find(({ lock, fence }) => lock === leaving.lock && fence === leaving.fence)?.id;
    if (id === undefined) return;
    this.#waiters.delete(id);
    this.#left.set(id, now + waiterTimeoutMs);
    // Evict the oldest entry. At worst, a late request of that client then acquires the lock and blocks it
    // for one lease period.
    if (this.#left.size > waitersMax) this.#left.delete(this.#left.keys().next().value ?? id);
  }

  /**
   * Returns the entry to propose, if any. Only one entry is in flight at a time, and the next one batches
   * everything that happened in between.
   */
  advance(view: LockView, isInFlight: boolean): LocksChange | undefined {
    const opensAt = this.#refresh(view);
    const { now, state } = view;
    this.#deadline = undefined;
    if (isInFlight || state.status !== "active") return undefined;
    // Leases of a previous epoch may still be valid. Propose nothing until they expire, because a later
    // leader takes any lock entry in this epoch as proof that those leases have expired.
    if (now < opensAt) {
      if (this.#waiters.size > 0) this.#deadline = opensAt;
      return undefined;
    }
    const freed: Holding[] = [];
    const busy = new Set<string>();
    for (const { lock, id, fence } of state.locks?.held ?? []) {
      const expiresAt = this.#expiresAt.get(fence) ?? now;
      if (now >= expiresAt || this.#left.has(id) || this.#releasing.has(fence)) {
        this.#releasing.add(fence);
        freed.push({ lock, fence });
      } else {
        busy.add(lock);
        this.#deadline = earlier(this.#deadline, expiresAt);
      }
    }
    const taken: Claim[] = [];
    for (const { claim } of this.#waiters.values())
      if (!busy.has(claim.lock)) {
        busy.add(claim.lock);
        taken.push(claim);
      }
    return freed.length + taken.length === 0 ? undefined : { kind: "locks", freed, taken };
  }

  /** Updates the in-memory view from the state, and returns the time from which locks may be granted. */
  #refresh({ now, state }: LockView): Instant {
    const isFirst = this.#epoch !== state.epoch;
    this.#epoch = state.epoch;
    // A previous cohort may have granted locks in entries that this cohort lacks.
    const isSuccessor = hasPredecessor(state) && state.locks?.epoch !== state.epoch;
    if (isFirst) this.#opensAt = isSuccessor ? now + leaseWaitMs : now;
    const held = state.locks?.held ?? [];
    for (const { id, fence } of held) {
      // Release every lock that was inherited from the previous cohort, which may have granted the lock to
      // another client in a log entry that did not survive.
      if (isSuccessor) this.#releasing.add(fence);
      if (this.#expiresAt.has(fence)) continue;
      // A lock from before this leader's term gets a full lease period, because the previous leader may have
      // just renewed it. A lock that this leader granted expires sooner, because the client has no lease
      // until its next request.
      this.#expiresAt.set(fence, now + (isFirst ? leaseWaitMs : waiterTimeoutMs));
      this.#waiters.delete(id);
    }
    const fences = new Set(held.map(({ fence }) => fence));
    for (const fence of this.#expiresAt.keys()) {
      if (fences.has(fence)) continue;
      this.#expiresAt.delete(fence);
      this.#releasing.delete(fence);
    }
    for (const [id, { until }] of this.#waiters) if (now >= until) this.#waiters.delete(id);
    for (const [id, until] of this.#left) if (now >= until) this.#left.delete(id);
    return this.#opensAt;
  }
}
