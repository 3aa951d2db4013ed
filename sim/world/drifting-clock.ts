/** A clock that advances by `rate` milliseconds for each millisecond of simulated time. */
import type { Instant } from "../../src/core/machine.ts";
import type { Clock } from "../../src/ports/clock.ts";

/** Added to each deadline, so that rounding never makes a timer fire early. */
const roundingMs = 1e-6;

export class DriftingClock implements Clock {
  readonly #clock: Clock;
  readonly #rate: number;

  constructor(clock: Clock, rate: number) {
    this.#clock = clock;
    this.#rate = rate;
  }

  now(): Instant {
    return this.#clock.now() * this.#rate;
  }

  wallMs(): number {
    return this.#clock.wallMs();
  }

  at(when: Instant, callback: () => void): () => void {
    return this.#clock.at(when / this.#rate + roundingMs, callback);
  }
}
