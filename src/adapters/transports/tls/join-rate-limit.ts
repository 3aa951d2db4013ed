/**
 * Rate limiter for requests to join the fleet. Requests over the limit wait in FIFO order. A guest is the
 * connection of a machine that asks to join.
 */

const joinsPerSecond = 10;
const secondMs = 1_000;

export class JoinRateLimit<Guest> {
  #free = joinsPerSecond;
  readonly #waiting = new Map<Guest, () => void>();
  /**
   * The refill timer runs only after a join has used up some of the allowance, so an idle node is not woken.
   */
  #refilling: ReturnType<typeof setTimeout> | undefined;

  /** Resolves when the guest may proceed. Never resolves if the guest leaves first. */
  async enter(guest: Guest): Promise<void> {
    this.#refillLater();
    if (this.#free > 0) this.#free -= 1;
    else await new Promise<void>((resolve) => void this.#waiting.set(guest, resolve));
  }

  /** Removes the guest from the queue. */
  leave(guest: Guest): void {
    this.#waiting.delete(guest);
  }

  close(): void {
    clearTimeout(this.#refilling);
    this.#waiting.clear();
  }

  #refillLater(): void {
    this.#refilling ??= setTimeout(() => this.#refill(), secondMs).unref();
  }

  #refill(): void {
    this.#refilling = undefined;
    this.#free = joinsPerSecond;
    for (const [guest, begin] of this.#waiting) {
      if (this.#free === 0) break;
      this.#free -= 1;
      this.#waiting.delete(guest);
      begin();
    }
    if (this.#free < joinsPerSecond) this.#refillLater();
  }
}
