/** A locally stored record, with the age of its tombstones and the nodes known to have the record. */
import type { NodeId } from "../../model/ids.ts";
import type { Instant } from "../machine.ts";
import type { Copy } from "./protocol.ts";
import {
  difference,
  entryOf,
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
} from "./record.ts";

/** Each deleted deployment leaves one of these for a day, so it has no Map or Set of its own. */
export interface StoredRecord {
  record: DirectoryRecord;
  /** Cached hash of the record, computed on demand by `hashOf`. */
  hash: string | undefined;
  /** Tombstones created before this time were evicted early, and are not accepted again. */
  forgottenUntil: Instant;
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

export class RecordStore {
  readonly #tombstoneMs: number;
  readonly #directoryNodesOf: (key: string) => readonly NodeId[];
  readonly #held = new Map<string, StoredRecord>();
  readonly #withTombstones = new Set<StoredRecord>();
  /** The earliest known creation time of each tombstone on any node. */
  readonly #goneSince = new WeakMap<object, Instant>();

  constructor(tombstoneMs: number, directoryNodesOf: (key: string) => readonly NodeId[]) {
    this.#tombstoneMs = tombstoneMs;
    this.#directoryNodesOf = directoryNodesOf;
  }

  get hasTombstones(): boolean {
    return this.#withTombstones.size > 0;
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

  /**
   * Merges a copy into the store. Returns undefined if the record is unknown and the copy has only expired
   * tombstones.
   */
  merge(copy: Copy, now: Instant): Merged | undefined {
    const text = refText(copy.record);
    const known = this.#held.get(text);
    const incoming = this.#withoutExpired(copy, known, now);
    if (known === undefined) {
      if (incoming === undefined) return undefined;
      const fresh: StoredRecord = {
        record: incoming,
        hash: undefined,
        forgottenUntil: -Infinity,
        directoryNodes: this.#directoryNodesOf(incoming.key),
        confirmed: [],
      };
      this.#updateTombstoneAges(fresh.record, undefined, copy, now);
      this.#held.set(text, fresh);
      this.#trackTombstones(fresh);
      return { held: fresh, hasChanged: true, before: undefined };
    }
    const before = known.record;
    const hasChanged = incoming !== undefined && isChangedBy(before, incoming);
    if (hasChanged) known.record = mergeRecords(before, incoming);
    this.#updateTombstoneAges(known.record, before, copy, now);
    if (!hasChanged) return { held: known, hasChanged, before };
    known.hash = undefined;
    known.confirmed = [];
    this.#trackTombstones(known);
    return { held: known, hasChanged, before };
  }

  /** Returns a copy to send, limited to the entries whose names occur in `about`. */
  copyOf({ record: held }: StoredRecord, now: Instant, about = held): Copy {
    const record = about === held ? held : overlap(held, about);
    const gone = this.#agesOf(record, now);
    return { record, gone };
  }

  /** Drops expired tombstones. */
  sweep(now: Instant): Swept {
    const isExpired = (entry: object): boolean =>
      now - (this.#goneSince.get(entry) ?? now) >= this.#tombstoneMs;
    const gone: StoredRecord[] = [];
    const changed: { held: StoredRecord; dropped: DirectoryRecord }[] = [];
    for (const held of this.#withTombstones) {
      if (sizeOf(held.record) < evictionStartSize && !held.record.entries.some(isExpired)) continue;
      const ages = this.#agesOf(held.record, now);
      const expired = new Set(evictOldestTombstones(held, ages, now));
      for (const { name, forMs } of ages) if (forMs >= this.#tombstoneMs) expired.add(name);
      if (expired.size === 0) continue;
      const rest = withoutTombstones(held.record, expired);
      if (rest === undefined) {
        this.remove(held.record);
        gone.push(held);
        continue;
      }
      const dropped = difference(held.record, rest);
      held.record = rest;
      held.hash = undefined;
      held.confirmed = [];
      this.#trackTombstones(held);
      changed.push({ held, dropped });
    }
    return { gone, changed };
  }

  /**
   * Removes from an incoming copy the tombstones that must not be added: expired tombstones and, while the
   * record is nearly full, tombstones that were evicted before. An expired tombstone is kept if it deletes a
   * local entry; the next sweep drops that tombstone.
   */
  #withoutExpired(copy: Copy, known: StoredRecord | undefined, now: Instant): DirectoryRecord | undefined {
    const added = copy.gone.filter(({ name }) => known === undefined || !hasName(known.record, name));
    const isCrowded = known !== undefined && sizeOf(known.record) + added.length >= evictionStartSize;
    const endMs = isCrowded ? Math.min(this.#tombstoneMs, now - known.forgottenUntil) : this.#tombstoneMs;
    const expired = new Set(added.filter(({ forMs }) => forMs >= endMs).map(({ name }) => name));
    return withoutTombstones(copy.record, expired);
  }

  #trackTombstones(held: StoredRecord): void {
    if (hasTombstones(held.record)) this.#withTombstones.add(held);
    else this.#withTombstones.delete(held);
  }

  #agesOf(record: DirectoryRecord, now: Instant): Copy["gone"] {
    return tombstonesOf(record).map(({ name, entry }) => ({
      name,
      forMs: Math.max(0, now - (this.#goneSince.get(entry) ?? now)),
    }));
  }

  /**
   * Updates the creation time of each tombstone named in `copy`, to the earliest time that either the local
   * record or the copy has for that same tombstone.
   */
  #updateTombstoneAges(
    record: DirectoryRecord,
    before: DirectoryRecord | undefined,
    copy: Copy,
    now: Instant,
  ): void {
    const reportedSince = new Map(copy.gone.map(({ name, forMs }) => [name, now - forMs]));
    for (const { name, entry } of tombstonesOf(overlap(record, copy.record))) {
      const remoteSince = equalEntryIn(copy.record, entry) && reportedSince.get(name);
      const local = before && equalEntryIn(before, entry);
      const localSince = local && this.#goneSince.get(local);
      this.#goneSince.set(entry, Math.min(now, remoteSince ?? now, localSince ?? now));
    }
  }
}

/**
 * A record that reaches `evictionStartSize` entries evicts tombstones early, until only `evictionTargetSize`
 * entries remain.
 */
const evictionStartSize = entriesMax * 0.9;
const evictionTargetSize = entriesMax * 0.7;
/** Allowed error in a tombstone's age, which differs between nodes by the network delay. */
const ageErrorMs = 1_000;

/**
 * Picks the oldest tombstones to evict, so that names which are constantly created and deleted cannot fill
 * the record. Nodes disagree slightly on tombstone ages, so a peer may keep a tombstone that this node
 * evicts. To let the copies converge, a tombstone within `ageErrorMs` of the newest evicted one is accepted
 * again from a peer.
 */
function evictOldestTombstones(held: StoredRecord, ages: Copy["gone"], now: Instant): readonly string[] {
  const size = sizeOf(held.record);
  if (size < evictionStartSize) return [];
  const oldest = ages.toSorted((a, b) => b.forMs - a.forMs).slice(0, size - evictionTargetSize);
  const last = oldest.at(-1);
  if (last !== undefined) held.forgottenUntil = now - last.forMs - ageErrorMs;
  return oldest.map(({ name }) => name);
}

export function sizeOf(record: DirectoryRecord): number {
  return record.entries.length;
}

function hasName(record: DirectoryRecord, name: string): boolean {
  return entryOf(record, name) !== undefined;
}
