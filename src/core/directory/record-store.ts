/** A locally stored record, with the age of its tombstones and the nodes known to have the record. */
import type { NodeId } from "../../model/ids.ts";
import type { Instant } from "../machine.ts";
import type { Copy } from "./protocol.ts";
import {
  difference,
  entryOf,
  hasTombstones,
  entriesMax,
  isChangedBy,
  mergeRecords,
  namesOf,
  overlap,
  recordHash,
  refText,
  tombstoneTexts,
  withoutTombstones,
  type DirectoryRecord,
  type RecordRef,
} from "./record.ts";

export interface StoredRecord {
  record: DirectoryRecord;
  /** Cached hash of the record, computed on demand by `hashOf`. */
  hash: string | undefined;
  /** The earliest known creation time of each tombstone on any node, by entry name. */
  readonly goneSince: Map<string, Instant>;
  /** Tombstones created before this time were evicted early, and are not accepted again. */
  forgottenUntil: Instant;
  directoryNodes: readonly NodeId[];
  /** Nodes that confirmed having an identical copy. */
  readonly confirmed: Set<NodeId>;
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
  readonly #withTombstones = new Set<string>();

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
    this.#held.delete(refText(ref));
    this.#withTombstones.delete(refText(ref));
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
        goneSince: new Map(),
        forgottenUntil: -Infinity,
        directoryNodes: this.#directoryNodesOf(incoming.key),
        confirmed: new Set(),
      };
      updateTombstoneAges(fresh, undefined, copy, now);
      this.#held.set(text, fresh);
      this.#trackTombstones(fresh);
      return { held: fresh, hasChanged: true, before: undefined };
    }
    const before = known.record;
    const hasChanged = incoming !== undefined && isChangedBy(before, incoming);
    if (hasChanged) known.record = mergeRecords(before, incoming);
    updateTombstoneAges(known, before, copy, now);
    if (!hasChanged) return { held: known, hasChanged, before };
    known.hash = undefined;
    known.confirmed.clear();
    this.#trackTombstones(known);
    return { held: known, hasChanged, before };
  }

  /** Returns a copy to send, limited to the entries whose names occur in `about`. */
  copyOf({ record: held, goneSince }: StoredRecord, now: Instant, about = held): Copy {
    const record = about === held ? held : overlap(held, about);
    const gone = Array.from(tombstoneTexts(record).keys(), (name) => ({
      name,
      forMs: Math.max(0, now - (goneSince.get(name) ?? now)),
    }));
    return { record, gone };
  }

  /** Drops expired tombstones. */
  sweep(now: Instant): Swept {
    const gone: StoredRecord[] = [];
    const changed: { held: StoredRecord; dropped: DirectoryRecord }[] = [];
    for (const text of this.#withTombstones) {
      const held = this.#held.get(text);
      if (held === undefined) continue;
      const expired = new Set(evictOldestTombstones(held));
      for (const [name, since] of held.goneSince) if (since + this.#tombstoneMs <= now) expired.add(name);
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
      for (const name of expired) held.goneSince.delete(name);
      held.confirmed.clear();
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
    const text = refText(held.record);
    if (hasTombstones(held.record)) this.#withTombstones.add(text);
    else this.#withTombstones.delete(text);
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
function evictOldestTombstones(held: StoredRecord): readonly string[] {
  const size = sizeOf(held.record);
  if (size < evictionStartSize) return [];
  const oldest = [...held.goneSince].toSorted(([, a], [, b]) => a - b).slice(0, size - evictionTargetSize);
  const last = oldest.at(-1);
  if (last !== undefined) held.forgottenUntil = last[1] - ageErrorMs;
  return oldest.map(([name]) => name);
}

export function sizeOf(record: DirectoryRecord): number {
  return record.entries.length;
}

function hasName(record: DirectoryRecord, name: string): boolean {
  return entryOf(record, name) !== undefined;
}

/**
 * Updates the creation time of each tombstone named in `copy`, to the earliest time that either the local
 * record or the copy has for that same tombstone.
 */
function updateTombstoneAges(
  { record, goneSince }: StoredRecord,
  before: DirectoryRecord | undefined,
  copy: Copy,
  now: Instant,
): void {
  const reportedSince = new Map(copy.gone.map(({ name, forMs }) => [name, now - forMs]));
  const texts = tombstoneTexts(overlap(record, copy.record));
  const ofCopy = tombstoneTexts(copy.record);
  const ofBefore = before === undefined ? undefined : tombstoneTexts(overlap(before, copy.record));
  for (const name of namesOf(copy.record)) {
    const text = texts.get(name);
    if (text === undefined) {
      goneSince.delete(name);
      continue;
    }
    const remoteSince = ofCopy.get(name) === text ? reportedSince.get(name) : undefined;
    const localSince = ofBefore?.get(name) === text ? goneSince.get(name) : undefined;
    goneSince.set(name, Math.min(now, remoteSince ?? now, localSince ?? now));
  }
}
