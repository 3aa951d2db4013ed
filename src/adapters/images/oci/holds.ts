/** Reference counts that protect blobs and layers in use from garbage collection. */
export class Holds {
  readonly #counts = new Map<string, number>();

  has(name: string): boolean {
    return this.#counts.has(name);
  }

  /**
   * Protects `names` from garbage collection, and returns an idempotent function that ends the protection.
   */
  hold(names: Iterable<string>): () => void {
    const held = [...names];
    for (const name of held) this.#counts.set(name, (this.#counts.get(name) ?? 0) + 1);
    let isHeld = true;
    return () => {
      if (!isHeld) return;
      isHeld = false;
      for (const name of held) {
        const count = (this.#counts.get(name) ?? 0) - 1;
        if (count > 0) this.#counts.set(name, count);
        else this.#counts.delete(name);
      }
    };
  }
}
