/** A mutex per key, which serializes read-modify-write operations. */
export class OneByOne {
  readonly #acting = new Map<string, Promise<void>>();

  async run<T>(key: string, act: () => Promise<T>): Promise<T> {
    for (let before = this.#acting.get(key); before !== undefined; before = this.#acting.get(key))
      await before;
    const acting = act();
    const end = (): void => void this.#acting.delete(key);
    this.#acting.set(key, acting.then(end, end));
    return acting;
  }
}
