/**
 * Checks the responses that clients get from one lock and one counter in a store: leases never overlap,
 * fencing tokens only grow, and no increment is lost. Times are those of the simulation, not of a node's
 * drifting clock.
 */
export class StoreChecker {
  readonly violations: string[] = [];
  /** The expiry time of each lease, by fencing token. */
  readonly #until = new Map<number, number>();
  readonly #counted = new Set<number>();
  readonly #fenced: { readonly fence: number; readonly version: number }[] = [];
  /** The greatest counter value that was acknowledged or read. */
  greatest = 0;

  get counts() {
    return { holdings: this.#until.size, writes: this.#counted.size, fenced: this.#fenced.length };
  }

  leased(fence: number, now: number, until: number): void {
    if (until <= now) return;
    for (const [other, end] of this.#until) {
      if (other !== fence && end > now)
        this.violations.push(`two lock holders at ${now}: ${other}, ${fence}`);
      if (other > fence) this.violations.push(`the fencing token ${fence} is held after ${other}`);
    }
    this.#until.set(fence, until);
  }

  stopped(fence: number): void {
    if (this.#until.has(fence)) this.#until.set(fence, 0);
  }

  /**
   * Records an acknowledged write that was conditional on holding the lock (`If-Held`). A write with a
   * greater fencing token must get a greater value version from the store.
   */
  fenced(fence: number, version: number): void {
    if (this.#fenced.some((one) => (one.fence - fence) * (one.version - version) < 0))
      this.violations.push(`a write with the fencing token ${fence} is out of order at version ${version}`);
    this.#fenced.push({ fence, version });
  }

  /** Checks a read. `least` is the value of `greatest` when the read began. */
  read(count: number, least: number): void {
    if (count < least) this.violations.push(`${count} was read after ${least}`);
    this.greatest = Math.max(this.greatest, count);
  }

  counted(count: number): void {
    if (this.#counted.has(count)) this.violations.push(`${count} was acknowledged twice`);
    this.#counted.add(count);
    this.greatest = Math.max(this.greatest, count);
  }
}
