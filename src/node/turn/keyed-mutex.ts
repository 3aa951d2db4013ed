/** A mutex per key, which serializes read-modify-write operations. */
export class KeyedMutex {
  readonly #running = new Map<string, Promise<void>>();

  async run<T>(key: string, operation: () => Promise<T>): Promise<T> {
    for (let before = this.#running.get(key); before !== undefined; before = this.#running.get(key))
      await before;
    const running = operation();
    const end = (): void => void this.#running.delete(key);
    this.#running.set(key, running.then(end, end));
    return running;
  }
}
