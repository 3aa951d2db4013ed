/** The log entry that acquires and releases locks. Renewals are not logged. */
import type { Claim, Holding, Locks } from "../../../model/storage/lock.ts";

export interface LocksChange {
  readonly kind: "locks";
  readonly freed: readonly Holding[];
  readonly taken: readonly Claim[];
}

/**
 * Gap in fencing tokens after a recovery. A recovered cohort may lack its predecessor's last entries, and
 * must not reuse the tokens that those entries issued.
 */
const recoveryGap = 1_000_000;
const fencesPerMs = 1_000;

/**
 * Returns the locks after the entry. Fencing tokens only increase. A cohort's first token is at least the
 * wall clock in microseconds, because a store that was deleted or restored from a backup cannot otherwise
 * know which tokens were issued.
 */
export function applyLocks(
  before: Locks | undefined,
  { freed, taken }: LocksChange,
  { epoch, atMs }: { readonly epoch: number; readonly atMs: number },
): Locks {
  const held = (before?.held ?? []).filter(
    (one) => !freed.some(({ lock, fence }) => lock === one.lock && fence === one.fence),
  );
  let fence = before?.fence ?? 0;
  if (before?.epoch !== epoch) fence = Math.max(fence + recoveryGap, atMs * fencesPerMs);
  for (const claim of taken)
    if (!held.some(({ lock }) => lock === claim.lock)) held.push({ ...claim, fence: ++fence });
  return { held, fence, epoch };
}
