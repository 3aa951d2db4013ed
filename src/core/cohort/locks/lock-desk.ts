/**
 * What one steward knows of a store's locks in one term: who waits, and until when each holder may believe in its lock.
 * The rules K1.. are in docs/internals/protocols/locks.md.
 */
import { leaseWaitMs } from "../../../model/lease.ts";
import { lockBeatMs, locksMax, waitersMax } from "../../../model/lock.ts";
import type { Claim, ClaimAnswer, Holding, Leaving, Locks } from "../../../model/lock.ts";
import type { Instant } from "../../machine.ts";
import { earlier } from "../steward-step.ts";
import type { LocksChange } from "./apply-locks.ts";

export interface LockView {
  readonly now: Instant;
  readonly state: { readonly locks?: Locks | undefined; readonly epoch: number; readonly status: string };
}

/** So long a waiter keeps its place after it has asked. */
const placeMs = 2 * lockBeatMs;

export class LockDesk {
  /** By id, in the order of their first questions. */
  readonly #waiters = new Map<string, { readonly claim: Claim; readonly until: Instant }>();
  /** By fence: from when on the holder has stopped for certain. */
  readonly #overAt = new Map<number, Instant>();
  /** Fences whose end was proposed: nothing is granted for them again. */
  readonly #givenUp = new Set<number>();
  /** By id: a question of a reader that has left may still be on its way. */
  readonly #left = new Map<string, Instant>();
  #epoch: number | undefined;
  #opensAt: Instant = 0;
  #deadline: Instant | undefined;

  deadline(): Instant | undefined {
    return this.#deadline;
  }

  /** Only after a majority has said, since the question came, that this steward leads. */
  claim(view: LockView, claim: Claim): ClaimAnswer {
    this.#look(view);
    const { now, state } = view;
    if (state.status !== "active" || this.#left.has(claim.id)) return { kind: "over" };
    const held = state.locks?.held ?? [];
    const holder = held.find(({ lock }) => lock === claim.lock);
    if (holder?.id === claim.id && !this.#givenUp.has(holder.fence)) {
      this.#overAt.set(holder.fence, now + leaseWaitMs);
      return { kind: "held", fence: holder.fence };
    }
    if (!this.#waiters.has(claim.id)) {
      if (this.#waiters.size >= waitersMax) return { kind: "full", of: "waiters" };
      const claims = [claim, ...held, ...this.#waiters.values().map((one) => one.claim)];
      if (holder === undefined && new Set(claims.map(({ lock }) => lock)).size > locksMax)
        return { kind: "full", of: "locks" };
    }
    this.#waiters.set(claim.id, { claim, until: now + placeMs });
    const isFree = holder === undefined || this.#givenUp.has(holder.fence) || this.#left.has(holder.id);
    return { kind: "waiting", ...(isFree ? {} : { by: holder.by }) };
  }

  /** The reader has stopped its work. */
  leave({ now, state }: LockView, leaving: Leaving): void {
    const id =
      "id" in leaving
        ? leaving.id
        : state.locks?.held.find(({ lock, fence }) => lock === leaving.lock && fence === leaving.fence)?.id;
    if (id === undefined) return;
    this.#waiters.delete(id);
    this.#left.set(id, now + placeMs);
    // The oldest is of least use, and without it a lock is only held up for one lease.
    if (this.#left.size > waitersMax) this.#left.delete(this.#left.keys().next().value ?? id);
  }

  /** What is to be proposed now. One entry is on its way at a time, and the next one has all that happened meanwhile. */
  advance(view: LockView, isInFlight: boolean): LocksChange | undefined {
    const opensAt = this.#look(view);
    const { now, state } = view;
    this.#deadline = undefined;
    if (isInFlight || state.status !== "active") return undefined;
    // An entry of this epoch tells the next steward that the wait is over.
    if (now < opensAt) {
      if (this.#waiters.size > 0) this.#deadline = opensAt;
      return undefined;
    }
    const freed: Holding[] = [];
    const busy = new Set<string>();
    for (const { lock, id, fence } of state.locks?.held ?? []) {
      const overAt = this.#overAt.get(fence) ?? now;
      if (now >= overAt || this.#left.has(id) || this.#givenUp.has(fence)) {
        this.#givenUp.add(fence);
        freed.push({ lock, fence });
      } else {
        busy.add(lock);
        this.#deadline = earlier(this.#deadline, overAt);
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

  /** Returns from when on locks are given. */
  #look({ now, state }: LockView): Instant {
    const isFirst = this.#epoch !== state.epoch;
    this.#epoch = state.epoch;
    // Holders of a cohort before this one may be in no entry that this one has.
    const isHeir = state.epoch > 1 && state.locks?.epoch !== state.epoch;
    if (isFirst) this.#opensAt = isHeir ? now + leaseWaitMs : now;
    const held = state.locks?.held ?? [];
    for (const { id, fence } of held) {
      // And a holder that it knows may have been succeeded since.
      if (isHeir) this.#givenUp.add(fence);
      if (this.#overAt.has(fence)) continue;
      // A former steward may have granted until now. Of a lock that this one gave, the reader knows nothing before it asks again.
      this.#overAt.set(fence, now + (isFirst ? leaseWaitMs : placeMs));
      this.#waiters.delete(id);
    }
    const fences = new Set(held.map(({ fence }) => fence));
    for (const fence of this.#overAt.keys()) {
      if (fences.has(fence)) continue;
      this.#overAt.delete(fence);
      this.#givenUp.delete(fence);
    }
    for (const [id, { until }] of this.#waiters) if (now >= until) this.#waiters.delete(id);
    for (const [id, until] of this.#left) if (now >= until) this.#left.delete(id);
    return this.#opensAt;
  }
}
