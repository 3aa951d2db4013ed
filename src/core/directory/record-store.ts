/** The locally stored records, with the order of their tombstones and the nodes known to have each record. */
import type { NodeId } from "../../model/ids.ts";
import { Evictions, oldestSerial, oneOffTable, type EvictionState } from "./evictions.ts";
import type { Copy } from "./protocol.ts";
import {
  difference,
  equalEntryIn,
  hasTombstones,
  entriesMax,
  isChangedBy,
  mergeRecords,
  overlap,
  recordHash,
  refText,
  tombstonesOf,
  withoutTombstones,
  type DirectoryRecord,
  type RecordRef,
  type Tombstone,
} from "./record.ts";

/** Each deleted deployment leaves one of these, so it has no Map or Set of its own. */
export interface StoredRecord {
  record: DirectoryRecord;
  /** Cached hash of the record, computed on demand by `hashOf`. */
  hash: string | undefined;
  directoryNodes: readonly NodeId[];
  /** Nodes that confirmed having an identical copy. */
  confirmed: readonly NodeId[];
}

/** The result of a merge. `before` is undefined if the record is new. */
export interface Merged {
  readonly held: StoredRecord;
  readonly hasChanged: boolean;
  readonly before: DirectoryRecord | undefined;
}

/** The result of a sweep: records that became empty, and records from which some tombstones were removed. */
export interface Swept {
  readonly gone: readonly StoredRecord[];
  readonly changed: readonly { readonly held: StoredRecord; readonly dropped: DirectoryRecord }[];
}

/**
 * Returns the record's hash. Hashing a large record is slow, so the hash is computed lazily, once per series
 * of changes.
 */
export function hashOf(held: StoredRecord): string {
  return (held.hash ??= recordHash(held.record));
}

/** A record with this many entries has its tombstones evicted, until `crowdedTarget` entries remain. */
const crowdedSize = entriesMax * 0.9;
const crowdedTarget = entriesMax * 0.7;
/** Each change to a record costs time in proportion to its size, so one record keeps fewer tombstones than a table. */
const recordTombstonesMax = 2_000;
/** The number of changed entries after which a sweep is due. A crowded record has room for twice as many. */
const sweepEveryMax = 500;

export class RecordStore {
  readonly evictions = new Evictions();
  readonly #tombstonesMax: number;
  readonly #sweepEvery: number;
  readonly #directoryNodesOf: (key: string) => readonly NodeId[];
  readonly #held = new Map<string, StoredRecord>();
  readonly #withTombstones = new Set<StoredRecord>();
  readonly #serials = new WeakMap<object, number>();
  #changesUntilSweep = 0;

  constructor(tombstonesMax: number, directoryNodesOf: (key: string) => readonly NodeId[]) {
    this.#tombstonesMax = tombstonesMax;
    this.#sweepEvery = Math.min(sweepEveryMax, Math.ceil(tombstonesMax / 20));
    this.#directoryNodesOf = directoryNodesOf;
  }

  get isSweepDue(): boolean {
    return this.#changesUntilSweep <= 0;
  }

  get(ref: RecordRef): StoredRecord | undefined {
    return this.#held.get(refText(ref));
  }

  all(): IterableIterator<StoredRecord> {
    return this.#held.values();
  }

  remove(ref: RecordRef): void {
    const held = this.get(ref);
    if (held !== undefined) this.#withTombstones.delete(held);
    this.#held.delete(refText(ref));
  }

  /** Adopts the evictions of another node or of an earlier agent run. A sweep is then due if they go further. */
  adopt({ newest, evicted }: EvictionState): void {
    this.evictions.observe(newest);
    for (const eviction of evicted) if (this.evictions.add(eviction)) this.#changesUntilSweep = 0;
  }

  /**
   * Merges a copy into the store. Returns undefined if the record is unknown and the copy has only evicted
   * tombstones.
   */
  merge(copy: Copy): Merged | undefined {
    const text = refText(copy.record);
    const known = this.#held.get(text);
    const before = known?.record;
    const serials = new Map(copy.gone.map(({ name, serial }) => [name, serial]));
    const evicted = tombstonesOf(copy.record).filter(({ name, table }) =>
      this.evictions.isEvicted(table, serials.get(name) ?? Infinity),
    );
    const incoming = withoutTombstones(copy.record, new Set(evicted.map(({ name }) => name)));
    if (incoming === undefined) return known && { held: known, hasChanged: false, before };
    const held = known ?? {
      record: incoming,
      hash: undefined,
      directoryNodes: this.#directoryNodesOf(incoming.key),
      confirmed: [],
    };
    const hasChanged = before === undefined || isChangedBy(before, incoming);
    if (hasChanged) {
      this.#held.set(text, held);
      this.#replace(held, before === undefined ? incoming : mergeRecords(before, incoming));
      this.#changesUntilSweep -= sizeOf(incoming);
    }
    for (const { name, entry } of tombstonesOf(overlap(held.record, incoming))) {
      const remote = equalEntryIn(incoming, entry) && serials.get(name);
      const serial = Math.max(remote ?? 0, this.#serials.get(entry) ?? 0) || this.evictions.nextSerial();
      this.evictions.observe(serial);
      this.#serials.set(entry, serial);
    }
    return { held, hasChanged, before };
  }

  /** Returns a copy to send, limited to the entries whose names occur in `about`. */
  copyOf({ record: held }: StoredRecord, about = held): Copy {
    const record = about === held ? held : overlap(held, about);
    const gone = tombstonesOf(record).map(({ name, entry }) => ({
      name,
      forMs: 0,
      serial: this.#serialOf(entry),
    }));
    return { record, gone };
  }

  /** Evicts the oldest tombstones of full tables and crowded records, and drops all evicted tombstones. */
  sweep(): Swept {
    this.#changesUntilSweep = this.#sweepEvery;
    const records = Array.from(this.#withTombstones, (held) => ({
      held,
      tombstones: tombstonesOf(held.record),
    }));
    const all = records.flatMap(({ tombstones }) => tombstones);
    for (const [table, tombstones] of Map.groupBy(all, (one) => one.table)) {
      const room = this.#tombstonesMax - this.#sweepEvery;
      this.#evictOldest(tombstones, tombstones.length - Math.ceil(table === oneOffTable ? room / 10 : room));
    }
    for (const { held, tombstones } of records) {
      const size = sizeOf(held.record);
      const excess = Math.max(
        tombstones.length - recordTombstonesMax,
        size < crowdedSize ? 0 : size - crowdedTarget,
      );
      if (excess <= 0) continue;
      // The newest tombstones may not have reached the other directory nodes yet.
      const older = tombstones.filter(
        ({ entry }) => this.#serialOf(entry) < this.evictions.newest - this.#sweepEvery,
      );
      this.#evictOldest(older, excess);
    }
    const gone: StoredRecord[] = [];
    const changed: { held: StoredRecord; dropped: DirectoryRecord }[] = [];
    for (const { held, tombstones } of records) {
      const evicted = tombstones.filter(({ table, entry }) =>
        this.evictions.isEvicted(table, this.#serialOf(entry)),
      );
      if (evicted.length === 0) continue;
      // Another node may have begun this eviction, without knowing the epochs of these tombstones.
      this.#evictOldest(evicted, evicted.length);
      const rest = withoutTombstones(held.record, new Set(evicted.map(({ name }) => name)));
      if (rest === undefined) {
        this.remove(held.record);
        gone.push(held);
        continue;
      }
      changed.push({ held, dropped: difference(held.record, rest) });
      this.#replace(held, rest);
    }
    return { gone, changed };
  }

  #evictOldest(tombstones: readonly Tombstone[], count: number): void {
    if (count <= 0) return;
    const oldestFirst = tombstones.toSorted((a, b) => this.#serialOf(a.entry) - this.#serialOf(b.entry));
    for (const { table, entry, epoch } of oldestFirst.slice(0, count))
      this.evictions.add({ table, serial: this.#serialOf(entry), epoch });
  }

  #serialOf(tombstone: object): number {
    return this.#serials.get(tombstone) ?? oldestSerial;
  }

  #replace(held: StoredRecord, record: DirectoryRecord): void {
    held.record = record;
    held.hash = undefined;
    held.confirmed = [];
    if (hasTombstones(record)) this.#withTombstones.add(held);
    else this.#withTombstones.delete(held);
  }
}

export function sizeOf(record: DirectoryRecord): number {
  return record.entries.length;
}
