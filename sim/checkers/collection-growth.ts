/** Finds the Maps and Sets that grow. Private fields cannot be read, so this file wraps `set` and `add`. */
import { setImmediate } from "node:timers/promises";

interface Collection {
  readonly size: number;
}

/** Runs `work` twice. Returns the growth of the live collections in the second run, by the file that fills them. */
export async function collectionGrowth(work: () => Promise<void>): Promise<ReadonlyMap<string, number>> {
  const seen = new WeakMap<Collection, { before?: number; file?: string }>();
  const all: WeakRef<Collection>[] = [];
  function record(collection: Collection): void {
    const known = seen.get(collection);
    if (known === undefined) {
      seen.set(collection, {});
      all.push(new WeakRef(collection));
    } else if (known.before !== undefined)
      known.file ??= /.*\/src\/(.+?\.ts)/.exec(new Error().stack ?? "")?.[1] ?? "";
  }
  const live = async () => {
    await setImmediate();
    Bun.gc(true);
    return all.flatMap((ref) => ref.deref() ?? []);
  };
  using wrappers = new DisposableStack();
  for (const [prototype, name] of [
    [Map.prototype, "set"],
    [Set.prototype, "add"],
  ] as const) {
    const original: (key: unknown, value: unknown) => unknown = Reflect.get(prototype, name);
    wrappers.defer(() => void Reflect.set(prototype, name, original));
    Reflect.set(prototype, name, function (this: Collection, key: unknown, value: unknown) {
      if (this.size > 0) record(this);
      return original.call(this, key, value);
    });
  }
  await work();
  for (const collection of await live()) seen.set(collection, { before: collection.size });
  await work();
  const growth = new Map<string, number>();
  for (const collection of await live()) {
    const { before = 0, file } = seen.get(collection) ?? {};
    if (file !== undefined) growth.set(file, (growth.get(file) ?? 0) + collection.size - before);
  }
  return growth;
}
