/**
 * A wake-up notification for a single waiting loop. A notification has no effect if the loop is not waiting,
 * so the loop must check its condition before it waits.
 */
export class Notifier {
  readonly #signal: AbortSignal;
  #wake = (): void => {};

  /** Aborting `signal` wakes the loop, and makes later waits return immediately. */
  constructor(signal: AbortSignal) {
    this.#signal = signal;
    signal.addEventListener("abort", () => this.notify(), { once: true });
  }

  notify(): void {
    this.#wake();
  }

  async wait(): Promise<void> {
    if (!this.#signal.aborted) await new Promise<void>((resolve) => (this.#wake = resolve));
  }
}
