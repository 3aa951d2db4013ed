/**
 * Leases for `guarantee: exclusive`: at most one instance of each replica runs, as long as clock rates are
 * off by at most 10%. An instance runs under a lease that its node keeps renewing. A lease starts when the
 * node requests it, not when the leader grants it.
 */

export const guarantees = ["available", "exclusive"] as const;

/** Returns the spec's `guarantee` field, which is omitted for the default. */
export function canonicalGuarantee(guarantee: string | undefined): { readonly guarantee?: "exclusive" } {
  return guarantee === "exclusive" ? { guarantee } : {};
}

/** How long an instance may run after its node requested the lease, on that node's clock. */
export const leaseMs = 10_000;

/**
 * How long after granting a lease the leader must wait, on its own clock, before assuming that the lease has
 * expired. The wait is 11/9 of `leaseMs`, because the node's clock may be 10% slow and the leader's 10% fast,
 * plus a margin for stopping the instance.
 */
export const leaseWaitMs = Math.ceil((leaseMs * 11) / 9) + 500;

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
