/**
 * Leases for `guarantee: exclusive`: at most one instance of each replica runs, as long as clock rates are
 * off by at most 10%. An instance runs under a lease that its node keeps renewing. A lease counts from the
 * moment of the request.
 */

export const guarantees = ["available", "exclusive"] as const;

/** Returns the spec's `guarantee` field, which is omitted for the default. */
export function canonicalGuarantee(guarantee: string | undefined): { readonly guarantee?: "exclusive" } {
  return guarantee === "exclusive" ? { guarantee } : {};
}

/** How long an instance may run after its node requested the lease, on that node's clock. */
export const leaseMs = 10_000;

/**
 * How long after granting a lease the leader must wait, on its own clock, before it may assume that the lease
 * has expired. It is 11/9 of a lease, because one clock may be 10% slow and the other 10% fast, plus a margin
 * for stopping the instance.
 */
export const leaseWaitMs = Math.ceil((leaseMs * 11) / 9) + 500;

/**
 * Returns an instance's fencing token. It is greater than that of every earlier instance of the same slot,
 * across leader changes. A restart of the containers in place keeps the token.
 */
export function fencingToken({ id, epoch }: { readonly id: string; readonly epoch: number }): string {
  return String(epoch * ordinalsMax + ordinalOf(id));
}

/** Returns a promise's sequence number within its cohort. */
function ordinalOf(id: string): number {
  return Number(id.slice(id.lastIndexOf("/") + 1));
}

/** More awards than a cohort will ever make. */
const ordinalsMax = 1_000_000_000;
