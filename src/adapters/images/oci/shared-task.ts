/** A task shared by several waiters (singleflight). The task is aborted when the last waiter cancels. */
export class SharedTask<Result, Progress> {
  readonly #controller = new AbortController();
  readonly #listeners = new Set<(progress: Progress) => void>();
  readonly #result: Promise<Result>;
  #waiting = 0;
  #isAbandoned = false;
  #lastProgress: Progress | undefined;

  constructor(work: (signal: AbortSignal, report: (progress: Progress) => void) => Promise<Result>) {
    // Start in a microtask, so that the caller can store the task before it finishes.
    this.#result = Promise.resolve().then(() =>
      work(this.#controller.signal, (progress) => this.#report(progress)),
    );
    // Avoid an unhandled rejection if all waiters have cancelled.
    this.#result.catch(() => {});
  }

  /** Whether all waiters have cancelled or finished. If so, a new caller must start a new task. */
  get isAbandoned(): boolean {
    return this.#isAbandoned;
  }

  /** Waits for the result. Rejects with `abortError()` as soon as `signal` is aborted. */
  async join(
    signal: AbortSignal,
    abortError: () => Error,
    onProgress?: (progress: Progress) => void,
  ): Promise<Result> {
    const { promise, reject } = Promise.withResolvers<never>();
    const leave = () => reject(abortError());
    this.#waiting += 1;
    if (signal.aborted) leave();
    signal.addEventListener("abort", leave, { once: true });
    if (onProgress !== undefined) {
      this.#listeners.add(onProgress);
      if (this.#lastProgress !== undefined) onProgress(this.#lastProgress);
    }
    try {
      return await Promise.race([promise, this.#result]);
    } finally {
      signal.removeEventListener("abort", leave);
      if (onProgress !== undefined) this.#listeners.delete(onProgress);
      this.#waiting -= 1;
      if (this.#waiting === 0) this.#abandon();
    }
  }

  #abandon(): void {
    this.#isAbandoned = true;
    this.#controller.abort();
  }

  #report(progress: Progress): void {
    this.#lastProgress = progress;
    for (const listener of this.#listeners) listener(progress);
  }
}
