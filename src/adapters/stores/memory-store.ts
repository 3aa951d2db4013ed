/** An in-memory fake of a node's local database (the `Store` port), for the simulator and tests. */
import { assert } from "../../model/assert.ts";
import { StoreError, type Store, type StoreTable, type StoreWrite } from "../../ports/store.ts";

/** The disk of a simulated machine. The simulation keeps it across agent restarts. */
export class MemoryDisk {
  readonly records = new Map<StoreTable, Map<string, Uint8Array>>();
  readonly logs = new Map<string, Map<number, Uint8Array>>();
  /** While true, every commit fails with `full`. */
  isFull = false;
  availableBytes = 2 ** 40;
  /** The `MemoryStore` that has this disk open. */
  holder: MemoryStore | undefined;

  /** Returns a copy of the current contents, like a snapshot of a VM's disk. */
  image(): DiskImage {
    return {
      records: new Map([...this.records].map(([table, rows]) => [table, new Map(rows)])),
      logs: new Map([...this.logs].map(([group, entries]) => [group, new Map(entries)])),
    };
  }

  /** Restores a snapshot. The disk must not be open. */
  restore(image: DiskImage): void {
    assert(this.holder === undefined, "a disk must not be restored while it is in use");
    this.records.clear();
    this.logs.clear();
    for (const [table, rows] of image.records) this.records.set(table, new Map(rows));
    for (const [group, entries] of image.logs) this.logs.set(group, new Map(entries));
  }
}

export interface DiskImage {
  readonly records: ReadonlyMap<StoreTable, ReadonlyMap<string, Uint8Array>>;
  readonly logs: ReadonlyMap<string, ReadonlyMap<number, Uint8Array>>;
}

export interface MemoryStoreOptions {
  /** Calls `flush` when this turn's commits should become durable. Models the fsync latency. */
  readonly schedule: (flush: () => void) => void;
}

interface Pending {
  readonly writes: readonly StoreWrite[];
  readonly done: PromiseWithResolvers<void>;
}

export class MemoryStore implements Store {
  readonly #disk: MemoryDisk;
  readonly #options: MemoryStoreOptions;
  #pending: Pending[] = [];
  #isClosed = false;

  constructor(
    ports: { readonly disk: MemoryDisk },
    options: MemoryStoreOptions = { schedule: queueMicrotask },
  ) {
    if (ports.disk.holder !== undefined)
      throw new StoreError("the disk is in use", {
        code: "locked",
        path: "memory",
      });
    this.#disk = ports.disk;
    this.#options = options;
    this.#disk.holder = this;
  }

  commit(writes: readonly StoreWrite[]): Promise<void> {
    if (this.#isClosed) return Promise.reject(closedError());
    const done = Promise.withResolvers<void>();
    this.#pending.push({ writes, done });
    if (this.#pending.length === 1) this.#options.schedule(() => this.#flush());
    return done.promise;
  }

  availableBytes(): number {
    return this.#disk.isFull ? 0 : this.#disk.availableBytes;
  }

  hasFreeSpace(): boolean {
    return !this.#disk.isFull;
  }

  async get(table: StoreTable, key: string): Promise<Uint8Array | undefined> {
    this.#assertOpen();
    return this.#disk.records.get(table)?.get(key)?.slice();
  }

  async scan(table: StoreTable): Promise<readonly { readonly key: string; readonly value: Uint8Array }[]> {
    this.#assertOpen();
    return [...(this.#disk.records.get(table) ?? [])]
      .map(([key, value]) => ({ key, value: value.slice() }))
      .sort((a, b) => (a.key < b.key ? -1 : 1));
  }

  async readLog(group: string): Promise<readonly { readonly index: number; readonly value: Uint8Array }[]> {
    this.#assertOpen();
    return [...(this.#disk.logs.get(group) ?? [])]
      .map(([index, value]) => ({ index, value: value.slice() }))
      .sort((a, b) => a.index - b.index);
  }

  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#flush();
    this.#leave();
  }

  /** Simulates an agent crash. Pending commits are lost, and their promises never settle. */
  crash(): void {
    this.#pending = [];
    if (!this.#isClosed) this.#leave();
  }

  #leave(): void {
    this.#isClosed = true;
    this.#disk.holder = undefined;
  }

  #assertOpen(): void {
    if (this.#isClosed) throw closedError();
  }

  #flush(): void {
    const pending = this.#pending;
    this.#pending = [];
    for (const { writes, done } of pending) {
      if (this.#disk.isFull) {
        done.reject(
          new StoreError("no space left in memory", {
            code: "full",
            path: "memory",
          }),
        );
        continue;
      }
      for (const write of writes) apply(this.#disk, write);
      done.resolve();
    }
  }
}

function closedError(): StoreError {
  return new StoreError("the local database is closed", { code: "closed" });
}

function apply(disk: MemoryDisk, write: StoreWrite): void {
  switch (write.kind) {
    case "put": {
      const records = disk.records.get(write.table) ?? new Map<string, Uint8Array>();
      disk.records.set(write.table, records.set(write.key, write.value.slice()));
      return;
    }
    case "delete":
      disk.records.get(write.table)?.delete(write.key);
      return;
    case "append": {
      const log = disk.logs.get(write.group) ?? new Map<number, Uint8Array>();
      for (const index of [...log.keys()]) if (index >= write.firstIndex) log.delete(index);
      assert(log.size === 0 || log.has(write.firstIndex - 1), "a log has no gaps");
      write.entries.forEach((entry, i) => log.set(write.firstIndex + i, entry.slice()));
      disk.logs.set(write.group, log);
      return;
    }
    case "compact": {
      const log = disk.logs.get(write.group);
      for (const index of [...(log?.keys() ?? [])]) if (index <= write.throughIndex) log?.delete(index);
      return;
    }
    case "drop-log":
      disk.logs.delete(write.group);
  }
}
