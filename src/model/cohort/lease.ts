/**
 * Leases for `guarantee: exclusive`: at most one instance of each replica runs, as long as clock rates are
 * off by at most 10%. An instance runs under a lease that its node keeps renewing. A lease starts when the
 * node requests it, not when the leader grants it.
 */
import type { PromiseId } from "../ids.ts";

export const guarantees = ["available", "exclusive"] as const;

/** Returns the spec's `guarantee` field, which is omitted for the default. */
export function canonicalGuarantee(guarantee: string | undefined): { readonly guarantee?: "exclusive" } {
  return guarantee === "exclusive" ? { guarantee } : {};
}

/** How long an instance may run after its node requested the lease, on that node's clock. No lease is shorter. */
export const leaseMs = 10_000;

/** How long both sides wait for a renewal. This is the time from the first request until the instance must stop. */
export const renewalTimeoutMs = 5_500;

/** The lease during a planned agent restart. Without its stop margin, the lease lasts for `plannedRestartMs`. */
export const restartLeaseMs = 75_000;

/** The lease at the highest failure timeout factor. */
export const leaseMaxMs = 10 * leaseMs;

/** The duration of a promise's leases. The Raft log has it, so that every later leader waits long enough. */
export interface LeaseDuration {
  readonly ms: number;
  /** A random number, which the node chooses for each change of the duration. */
  readonly id: number;
}

export interface LoggedDuration extends LeaseDuration {
  readonly promise: PromiseId;
}

/** A compare-and-swap, so that a delayed request cannot shorten a lease that was extended since. */
export interface DurationChange extends LoggedDuration {
  /** The `id` in the log, or 0 if the log has no duration. */
  readonly replaces: number;
}

/** The promises whose leases are renewed, and their durations if the log has any. */
export interface LeaseGrant {
  readonly promises: readonly PromiseId[];
  readonly durations?: readonly LoggedDuration[];
}

/** Returns how long before the expiry an instance receives its stop signal. */
export function stopMarginMs(durationMs: number): number {
  return durationMs / 5;
}

/**
 * Returns how long after granting a lease the leader must wait, on its own clock, before assuming that the lease
 * has expired. The wait is 11/9 of the duration, because the node's clock may be 10% slow and the leader's 10%
 * fast, plus a margin for stopping the instance.
 */
export function expiryWaitMs(durationMs = leaseMs): number {
  return Math.ceil((durationMs * 11) / 9) + 500;
}

export const leaseWaitMs = expiryWaitMs();

/**
 * Returns an instance's fencing token. The token is greater than that of every earlier instance of the same
 * slot, even across leader changes. Restarting the containers in place keeps the token.
 */
export function fencingToken({ id, epoch }: { readonly id: string; readonly epoch: number }): string {
  return String(epoch * ordinalsMax + ordinalOf(id));
}

/** Returns a promise's sequence number within its cohort. */
function ordinalOf(id: string): number {
  return Number(id.slice(id.lastIndexOf("/") + 1));
}

/** An upper bound on a promise's sequence number: no cohort will ever make this many awards. */
const ordinalsMax = 1_000_000_000;
