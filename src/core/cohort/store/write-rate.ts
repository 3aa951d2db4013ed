/**
 * Rate limit for writes to a store's log. It uses the generic cell rate algorithm: a token bucket stored as
 * one number.
 */
import { writeBurstMax, writesPerSecond } from "../../../model/storage/store.ts";
import type { Instant } from "../../machine.ts";

const gapMs = 1_000 / writesPerSecond;

export class WriteRate {
  /** The time at which the bucket is full again. */
  #fullAt = Number.NEGATIVE_INFINITY;

  /** Counts the write and returns true, or returns false if it exceeds the limit. */
  admits(now: Instant): boolean {
    const fullAt = Math.max(this.#fullAt, now) + gapMs;
    if (fullAt - now > writeBurstMax * gapMs) return false;
    this.#fullAt = fullAt;
    return true;
  }
}
