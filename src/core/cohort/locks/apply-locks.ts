/** The log entry that acquires and releases locks. Renewals are not logged. */
import type { Claim, Holding, Locks } from "../../../model/storage/lock.ts";

export interface LocksChange {
  readonly kind: "locks";
  readonly freed: readonly Holding[];
  readonly taken: readonly Claim[];
  /** The first token of an epoch follows from the epoch. Without this flag, the wall clock decides. */
  readonly fencesByEpoch?: true;
}

/**
 * Gap in fencing tokens after a recovery. A recovered cohort may lack its predecessor's last entries, and
 * must not reuse the tokens that those entries issued.
 */
const recoveryGap = 1_000_000;
const fencesPerMs = 1_000;

/** Above the wall clock in microseconds until 2096, and so above every token without `fencesByEpoch`. */
const firstEpochFence = 4e15;
const fencesPerEpoch = 4e9;
/** Keeps tokens below 2^53. */
const epochsMax = 1_200_000;
const secondsMax = 3e9;

/**
 * Returns a token above those of all earlier epochs. The clock only orders the uses of one epoch, as after two
 * restores of the same backup.
 */
export function fenceOfEpoch(epoch: number, atMs: number): number {
  const seconds = Math.min(Math.floor(atMs / 1_000), secondsMax);
  return firstEpochFence + Math.min(epoch, epochsMax) * fencesPerEpoch + seconds;
}

/**
 * Returns the locks after the entry. Fencing tokens only increase. An epoch's first token has a lower bound,
 * because a store that was deleted or restored from a backup cannot know which tokens were issued.
 */
export function applyLocks(
  before: Locks | undefined,
  { freed, taken, fencesByEpoch }: LocksChange,
  { epoch, atMs }: { readonly epoch: number; readonly atMs: number },
): Locks {
  const held = (before?.held ?? []).filter(
    (one) => !freed.some(({ lock, fence }) => lock === one.lock && fence === one.fence),
  );
  let fence = before?.fence ?? 0;
  if (before?.epoch !== epoch)
    fence = Math.max(fence + recoveryGap, fencesByEpoch ? fenceOfEpoch(epoch, atMs) : atMs * fencesPerMs);
  for (const claim of taken)
    if (!held.some(({ lock }) => lock === claim.lock)) held.push({ ...claim, fence: ++fence });
  return { held, fence, epoch };
}
