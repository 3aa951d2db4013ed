/** Detects the end of a long pause of this process, when old requests arrive from the socket buffers. */
import type { Instant } from "../../../core/machine.ts";
import type { Clock } from "../../../ports/clock.ts";

/** About the least time in which other nodes detect a failure and recover a cohort. */
const longPauseMs = 2_000;
/** The time that the process may need to read its socket buffers. */
const backlogMs = 500;

export class Pauses {
  readonly #clock: Clock;
  readonly #nextTimer: () => Instant | undefined;
  #resumedAt: Instant = -Infinity;

  constructor(clock: Clock, nextTimer: () => Instant | undefined) {
    this.#clock = clock;
    this.#nextTimer = nextTimer;
  }

  timerRanLate(lateMs: number): void {
    if (lateMs > longPauseMs) this.#resumedAt = this.#clock.now();
  }

  /** Also true before the late timer has run, because sockets may be read first. */
  get hasJustResumed(): boolean {
    const now = this.#clock.now();
    return now < this.#resumedAt + backlogMs || now > (this.#nextTimer() ?? now) + longPauseMs;
  }
}
