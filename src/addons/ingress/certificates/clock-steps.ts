/** Detects steps of the wall clock by comparing it with the monotonic clock. */

const stepMs = 60_000;
const steadyMs = 3_600_000;

export class ClockSteps {
  #offsetMs = NaN;
  #since = 0;

  /** Returns whether an hour has passed since the first call, and since the last step of the wall clock. */
  isSteady(wallMs: number, monotonicMs: number): boolean {
    const offsetMs = wallMs - monotonicMs;
    if (!(Math.abs(offsetMs - this.#offsetMs) < stepMs)) this.#since = monotonicMs;
    this.#offsetMs = offsetMs;
    return monotonicMs - this.#since >= steadyMs;
  }
}
