import type { Instant } from "../machine.ts";

/** Converts time into whole ticks. The remainder carries over to the next tick. */
export class TickClock {
  readonly #tickMs: number;
  #last: Instant;

  constructor(tickMs: number, now: Instant) {
    this.#tickMs = tickMs;
    this.#last = now;
  }

  /** Returns the number of elapsed ticks not yet taken, or 0 if time went backwards. */
  pending(now: Instant): number {
    const ticks = Math.max(0, Math.floor((now - this.#last) / this.#tickMs));
    // Correct for floating-point division, which may give just under a whole number. At the instant
    // `after(n)`, n ticks must be pending.
    return this.after(ticks + 1) <= now ? ticks + 1 : ticks;
  }

  take(ticks: number): void {
    this.#last += ticks * this.#tickMs;
  }

  /** Returns the instant that is `ticks` ticks after the last tick taken. */
  after(ticks: number): Instant {
    return this.#last + ticks * this.#tickMs;
  }
}
