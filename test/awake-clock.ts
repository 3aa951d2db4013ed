/**
 * A clock that stands still while a busy machine keeps this process waiting.
 * A bound on its time judges the timers of the code under test, and not the machine.
 */
export class AwakeClock implements Disposable {
  static readonly #tickMs = 5;
  #ms = 0;
  #lastAt = performance.now();
  readonly #timer = setInterval(() => this.now(), AwakeClock.#tickMs);

  now(): number {
    const at = performance.now();
    this.#ms += Math.min(at - this.#lastAt, 2 * AwakeClock.#tickMs);
    this.#lastAt = at;
    return this.#ms;
  }

  [Symbol.dispose](): void {
    clearInterval(this.#timer);
  }
}
