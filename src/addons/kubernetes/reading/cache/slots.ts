/** The bookkeeping that the caches of deployments and of documents share. */
import type { DocumentKey } from "../../../../model/storage/document.ts";

const parallelReads = 8;

export interface Slot<Value, Watched> {
  readonly key: DocumentKey;
  value?: Value | undefined;
  /** The last state in the fleet's watch, which may be older or newer than `value`. */
  watched?: Watched | undefined;
  /** When the read that set `value` began, on the `performance` clock. A read that began earlier is ignored. */
  readMs: number;
}

export class Slots<Value, Watched> {
  readonly #namespaces = new Map<string, Map<string, Slot<Value, Watched>>>();

  get namespaces(): readonly string[] {
    return [...this.#namespaces.keys()];
  }

  at({ namespace, name }: DocumentKey): Slot<Value, Watched> {
    const slots = this.#namespaces.get(namespace) ?? new Map<string, Slot<Value, Watched>>();
    const slot = slots.get(name) ?? { key: { namespace, name }, readMs: -Infinity };
    this.#namespaces.set(namespace, slots.set(name, slot));
    return slot;
  }

  /** Returns the slot for `NAMESPACE/NAME`. */
  named(path: string): Slot<Value, Watched> {
    const slash = path.indexOf("/");
    return this.at({ namespace: path.slice(0, slash), name: path.slice(slash + 1) });
  }

  in(namespace: string | undefined): readonly Slot<Value, Watched>[] {
    return (namespace === undefined ? this.namespaces : [namespace]).flatMap((one) => [
      ...(this.#namespaces.get(one)?.values() ?? []),
    ]);
  }

  /** Removes the empty slots whose last read began before this time. */
  prune(beforeMs: number): void {
    for (const [namespace, slots] of this.#namespaces) {
      for (const [name, { value, watched, readMs }] of slots)
        if (!value && !watched && readMs < beforeMs) slots.delete(name);
      if (slots.size === 0) this.#namespaces.delete(namespace);
    }
  }
}

export async function readEach<Item>(
  items: readonly Item[],
  read: (item: Item) => Promise<void>,
): Promise<void> {
  const pending = items.values();
  const work = async (): Promise<void> => {
    for (const item of pending) await read(item);
  };
  await Promise.all(Array.from({ length: Math.min(parallelReads, items.length) }, work));
}
