/**
 * The order in which tombstones are evicted (invariant D5 in docs/internals/protocols/directory.md). No clock is
 * involved: each tombstone gets a serial number from a Lamport counter, and a full table evicts its lowest numbers.
 * Nodes exchange how far each table is evicted. A tombstone that one node has evicted is therefore dropped everywhere,
 * also on a machine that returns after years.
 */

export interface Eviction {
  /** A record kind, or `oneOffTable`. */
  readonly table: string;
  /** All tombstones up to this serial number are evicted. */
  readonly serial: number;
  /** The highest epoch among them. A later object must exceed it, because it may reuse one of their names. */
  readonly epoch: number;
}

export interface EvictionState {
  /** The highest serial number of any tombstone. */
  readonly newest: number;
  readonly evicted: readonly Eviction[];
}

/** One-off runs have a small table of their own, so that they do not evict the tombstones of other objects. */
export const oneOffTable = "one-off";

/** The serial number of a tombstone whose age is unknown. */
export const oldestSerial = 1;

export class Evictions {
  #newest = oldestSerial;
  readonly #byTable = new Map<string, Eviction>();

  /** Undefined until the first deletion. */
  get state(): EvictionState | undefined {
    if (this.#newest === oldestSerial && this.#byTable.size === 0) return undefined;
    return { newest: this.#newest, evicted: [...this.#byTable.values()] };
  }

  get newest(): number {
    return this.#newest;
  }

  nextSerial(): number {
    return ++this.#newest;
  }

  observe(serial: number): void {
    this.#newest = Math.max(this.#newest, serial);
  }

  isEvicted(table: string, serial: number): boolean {
    return serial <= (this.#byTable.get(table)?.serial ?? 0);
  }

  epochOf(table: string): number {
    return this.#byTable.get(table)?.epoch ?? 0;
  }

  /** Returns whether the eviction goes further than the known one. */
  add({ table, serial, epoch }: Eviction): boolean {
    const known = this.#byTable.get(table) ?? { serial: 0, epoch: 0 };
    if (serial <= known.serial && epoch <= known.epoch) return false;
    this.observe(serial);
    this.#byTable.set(table, {
      table,
      serial: Math.max(serial, known.serial),
      epoch: Math.max(epoch, known.epoch),
    });
    return true;
  }
}
