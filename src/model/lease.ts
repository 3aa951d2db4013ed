/**
 * `guarantee: exclusive`: at most one instance of each replica runs, while clocks run at most a tenth wrong. An instance runs by a lease,
 * which its node asks for again and again, and which counts from when it asked.
 */

export const guarantees = ["available", "exclusive"] as const;

/** As a spec has it: what is so anyway is not said. */
export function canonicalGuarantee(guarantee: string | undefined): { readonly guarantee?: "exclusive" } {
  return guarantee === "exclusive" ? { guarantee } : {};
}

/** So long an instance may run after its node has asked, by that node's clock. */
export const leaseMs = 10_000;

/**
 * So long a steward waits, by its own clock, after it has let an instance run on: 11/9 of a lease, since one clock may be a tenth slow
 * and the other one a tenth fast, and a moment for the end itself.
 */
export const leaseWaitMs = Math.ceil((leaseMs * 11) / 9) + 500;

/**
 * The fencing token of an instance: greater than that of every instance before it of the same slot, whoever was steward. One that only
 * starts its programs again keeps it.
 */
export function fencingToken({ id, epoch }: { readonly id: string; readonly epoch: number }): string {
  return String(epoch * ordinalsMax + ordinalOf(id));
}

/** Of a promise: its place in the order in which its cohort gave them. */
function ordinalOf(id: string): number {
  return Number(id.slice(id.lastIndexOf("/") + 1));
}

/** More awards than a cohort lives to see. */
const ordinalsMax = 1_000_000_000;
