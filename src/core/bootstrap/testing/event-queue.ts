/** An event queue that runs callbacks in virtual time. */
export class EventQueue {
  now = 0;
  /** Sorted by descending time, so the next event is at the end. */
  readonly #queue: { readonly at: number; readonly run: () => void }[] = [];

  at(inMs: number, run: () => void): void {
    const at = this.now + inMs;
    this.#queue.splice(this.#queue.findLastIndex((other) => other.at > at) + 1, 0, { at, run });
  }

  run(forMs: number): void {
    const end = this.now + forMs;
    for (let next = this.#queue.at(-1); next !== undefined && next.at <= end; next = this.#queue.at(-1)) {
      this.#queue.pop();
      this.now = next.at;
      next.run();
    }
    this.now = end;
  }
}
