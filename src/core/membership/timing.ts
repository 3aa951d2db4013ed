/**
 * The timing formulas of the membership protocol. The formulas match hashicorp/memberlist's, and are tested
 * with memberlist's published test values.
 */

/**
 * Returns the minimum suspicion timeout for a fleet of n, in milliseconds: mult * max(1, log10(n)) * interval
 * (Lifeguard 4.2).
 */
export function suspicionTimeoutMs(mult: number, n: number, intervalMs: number): number {
  return Math.floor(mult * Math.max(1, Math.log10(Math.max(1, n))) * intervalMs);
}

/**
 * The bounds of a suspicion timeout, and the number of confirmations that reduce the timeout from the maximum
 * to the minimum.
 */
export interface SuspicionBounds {
  readonly minMs: number;
  readonly maxMs: number;
  /** 0 when the fleet is too small to confirm; the suspicion then lasts minMs. */
  readonly confirmationsWanted: number;
}

/**
 * Returns the total suspicion timeout after `confirmations` independent confirmations. The timeout falls
 * logarithmically from the maximum to the minimum (Lifeguard 4.2).
 */
export function suspicionDurationMs(bounds: SuspicionBounds, confirmations: number): number {
  if (bounds.confirmationsWanted < 1) return bounds.minMs;
  const share = Math.log(confirmations + 1) / Math.log(bounds.confirmationsWanted + 1);
  return Math.max(bounds.minMs, Math.floor(bounds.maxMs - share * (bounds.maxMs - bounds.minMs)));
}

/** Returns how many times an update is sent in a fleet of n: mult * ceil(log10(n + 1)). */
export function retransmitLimit(mult: number, n: number): number {
  return mult * Math.ceil(Math.log10(n + 1));
}

/** Fleets up to this size exchange full state at the base interval. */
const PUSH_PULL_SCALE_MEMBERS = 32;

/**
 * Returns the interval of full state exchanges in a fleet of n. The state grows with n, so each doubling past
 * 32 members adds one base interval.
 */
export function pushPullIntervalMs(intervalMs: number, n: number): number {
  if (n <= PUSH_PULL_SCALE_MEMBERS) return intervalMs;
  return intervalMs * (Math.ceil(Math.log2(n) - Math.log2(PUSH_PULL_SCALE_MEMBERS)) + 1);
}
