/**
 * Coalesces calls to an operation, like a group commit. A round is one execution of the operation. All
 * callers that arrive during a round share the next round.
 */
export class Rounds {
  readonly #work: () => Promise<void>;
  #current: Promise<void> = Promise.resolve();
  #next: Promise<void> | undefined;

  constructor(work: () => Promise<void>) {
    this.#work = work;
  }

  /** Waits for a round that starts after this call, and rejects if that round fails. */
  join(): Promise<void> {
    const start = (): Promise<void> => {
      this.#next = undefined;
      this.#current = this.#work();
      return this.#current;
    };
    this.#next ??= this.#current.then(start, start);
    return this.#next;
  }
}
