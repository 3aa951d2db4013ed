/**
 * Replicates the local records to their directory nodes. A record is settled once every live directory node
 * has confirmed an identical copy. The replicator keeps retrying an unsettled record and never drops one
 * (invariant D3 in docs/internals/protocols/directory.md). The replicator also runs periodic anti-entropy
 * with a random neighbour, because a peer may lose a record after confirming it.
 */
import { nearestOnRing } from "../../model/fleet/ring.ts";
import type { NodeId } from "../../model/ids.ts";
import type { Instant } from "../machine.ts";
import type { Rng } from "../rng.ts";
import type { Evictions, EvictionState } from "./evictions.ts";
import { nearestIds } from "./nearest-nodes.ts";
import type { Outbox } from "./outbox.ts";
import type { Copy, Digest, DirectoryMessage, DirectoryOptions } from "./protocol.ts";
import {
  difference,
  entriesIn,
  hiddenIn,
  isChangedBy,
  overlap,
  validateRecord,
  recordHash,
  refText,
  type DirectoryRecord,
  type RecordRef,
} from "./record.ts";
import { hashOf, RecordStore, sizeOf, type StoredRecord } from "./record-store.ts";
import { boundedPage } from "./page-size.ts";

/** Delay between the response to a full batch of digests and sending the next batch. */
const NEXT_PAGE_MS = 50;
/** Maximum backoff factor of the anti-entropy interval while no differences are found. */
const BACKOFF_MAX = 6;
/** Sorts after the text of every ref: kinds are lower-case words. */
const LAST_TEXT = "~";

type CompareMessage = Extract<DirectoryMessage, { readonly kind: "compare" }>;

export interface ReplicatorParts {
  readonly id: NodeId;
  readonly rng: Rng;
  readonly outbox: Outbox;
}

export class Replicator {
  readonly #parts: ReplicatorParts;
  readonly #options: DirectoryOptions;
  readonly #store: RecordStore;
  /** Records that at least one of their directory nodes has not confirmed, keyed by `refText`. */
  readonly #unsettled = new Map<string, RecordRef>();
  /** All live nodes, sorted, including this one. */
  #live: readonly NodeId[];
  #retryAt: Instant = 0;
  #compareAt: Instant = 0;
  #compareAfter = "";
  /**
   * Current backoff factor of the anti-entropy interval. Increases by one after each full pass without
   * differences.
   */
  #backoff = 1;
  #sequence: number;
  #persistedEvictions = "[]";

  constructor(parts: ReplicatorParts, options: DirectoryOptions) {
    this.#parts = parts;
    this.#options = options;
    this.#live = [parts.id];
    // Start at a random number, so that responses meant for an earlier agent run do not match.
    this.#sequence = parts.rng.int(0x8000_0000);
    this.#store = new RecordStore(options.tombstonesMax, (key) => this.directoryNodesOf(key));
  }

  directoryNodesOf(key: string, count: number = this.#options.directoryNodes): readonly NodeId[] {
    if (this.#options.isPartial !== true) return nearestIds(key, this.#live, count);
    const nearest = nearestOnRing(key, this.#live, count);
    return nearest.includes(this.#parts.id) ? nearest : [];
  }

  /** Merges the result of a forwarded put, and drops the local copy if its directory nodes have all of it. */
  forwarded(record: DirectoryRecord, isSettled: boolean): void {
    const held = this.mergeFrom(this.#parts.id, { record, gone: [] });
    if (isSettled && held?.directoryNodes.length === 0 && !isChangedBy(record, held.record))
      this.#drop(held.record, "handed-over");
  }

  get(ref: RecordRef): StoredRecord | undefined {
    return this.#store.get(ref);
  }

  all(): IterableIterator<StoredRecord> {
    return this.#store.all();
  }

  copyOf(held: StoredRecord, about?: DirectoryRecord): Copy {
    return this.#store.copyOf(held, about);
  }

  nextSequence(): number {
    this.#sequence += 1;
    return this.#sequence;
  }

  get evictions(): Pick<Evictions, "state" | "epochOf"> {
    return this.#store.evictions;
  }

  adopt(evictions: EvictionState): void {
    this.#store.adopt(evictions);
    this.#sweepIfDue();
  }

  start(copies: readonly Copy[], evictions: EvictionState | undefined, now: Instant): void {
    for (const copy of copies) {
      const merged = this.#store.merge(copy);
      if (merged !== undefined) this.#review(merged.held);
    }
    if (evictions !== undefined) this.#store.adopt(evictions);
    this.#persistedEvictions = JSON.stringify(evictions?.evicted ?? []);
    this.#scheduleCompare(now);
  }

  setLive(live: readonly NodeId[], now: Instant): void {
    const before = this.#live;
    this.#live = [...new Set([...live, this.#parts.id])].sort();
    if (this.#live.join() !== before.join()) this.#resetBackoff(now);
    const present = new Set(this.#live);
    for (const held of this.#store.all()) {
      held.directoryNodes = this.directoryNodesOf(held.record.key);
      held.confirmed = held.confirmed.filter((id) => present.has(id));
      this.#review(held);
    }
    // Contact new directory nodes immediately. A new directory node fetches each missing record from the
    // first node that sends it the record's digest.
    this.#retryAt = now;
  }

  /** Postpones retries until `at`, because responses from the directory nodes are already expected. */
  postponeRetryUntil(at: Instant): void {
    this.#retryAt = Math.max(this.#retryAt, at);
  }

  /** Merges a copy. Returns undefined if the record is unknown and the copy has only evicted tombstones. */
  merge(copy: Copy): StoredRecord | undefined {
    const merged = this.#store.merge(copy);
    if (merged === undefined) return undefined;
    const { held, before } = merged;
    const { outbox } = this.#parts;
    if (merged.hasChanged) {
      const changed = overlap(held.record, copy.record);
      const record = before === undefined ? changed : difference(changed, overlap(before, copy.record));
      outbox.push({ kind: "persist", ...this.copyOf(held, record) });
    }
    for (const loser of before === undefined ? [] : [copy.record, overlap(before, copy.record)]) {
      const record = hiddenIn(held.record, loser);
      if (record.entries.length > 0) outbox.event({ kind: "entries-hidden", record });
    }
    const [winner] = entriesIn("charter", held.record);
    const met = [...entriesIn("charter", before), ...entriesIn("charter", copy.record)];
    const loser = met.find(({ group }) => group !== winner?.group);
    if (winner !== undefined && loser !== undefined) outbox.event({ kind: "lineage-deposed", loser, winner });
    if (merged.hasChanged) {
      outbox.event({ kind: "record-changed", record: held.record });
      this.#review(held);
    }
    return held;
  }

  /** Validates and merges a copy from a peer. */
  mergeFrom(from: NodeId, copy: Copy): StoredRecord | undefined {
    const fault = validateRecord(copy.record);
    if (fault !== undefined) {
      this.#parts.outbox.event({ kind: "message-rejected", from, reason: fault });
      return undefined;
    }
    const held = this.merge(copy);
    // A partial copy does not prove that the peer has the whole record.
    if (held !== undefined && sizeOf(copy.record) === sizeOf(held.record))
      this.confirm(from, { ...refOf(copy.record), hash: recordHash(copy.record) });
    return held;
  }

  confirm(by: NodeId, digest: Digest): void {
    const held = this.#store.get(digest);
    if (held === undefined || held.confirmed.includes(by) || hashOf(held) !== digest.hash) return;
    held.confirmed = held.confirmed.concat(by);
    this.#review(held);
  }

  onCompare(from: NodeId, message: CompareMessage, now: Instant): void {
    const same: Digest[] = [];
    const wanted: RecordRef[] = [];
    const copies: Copy[] = [];
    const named = new Set<string>();
    for (const digest of message.digests) {
      named.add(refText(digest));
      const held = this.#store.get(digest);
      if (held !== undefined && hashOf(held) === digest.hash) {
        this.confirm(from, digest);
        same.push(digest);
        continue;
      }
      wanted.push(refOf(digest));
      if (held !== undefined) copies.push(this.copyOf(held));
    }
    if (wanted.length > 0) this.#resetBackoff(now);
    if (message.range !== undefined) {
      const { after, through } = message.range;
      for (const held of this.#store.all()) {
        const text = refText(held.record);
        if (copies.length >= this.#options.batch) break;
        if (text <= after || text > through || named.has(text) || !held.directoryNodes.includes(from))
          continue;
        copies.push(this.copyOf(held));
      }
    }
    this.#parts.outbox.send(from, { kind: "compared", same, wanted, copies: boundedPage(copies) });
  }

  onCompared(
    from: NodeId,
    message: Extract<DirectoryMessage, { readonly kind: "compared" }>,
    now: Instant,
  ): void {
    for (const digest of message.same) this.confirm(from, digest);
    for (const copy of message.copies) this.mergeFrom(from, copy);
    if (message.wanted.length > 0 || message.copies.length > 0) this.#resetBackoff(now);
    const copies: Copy[] = [];
    for (const ref of message.wanted.slice(0, this.#options.batch)) {
      const held = this.#store.get(ref);
      if (held !== undefined) copies.push(this.copyOf(held));
    }
    if (copies.length > 0)
      this.#parts.outbox.send(from, {
        kind: "store",
        sequence: this.nextSequence(),
        copies: boundedPage(copies),
      });
    const isFullPage = message.same.length + message.wanted.length >= this.#options.batch;
    if (isFullPage) this.#retryAt = Math.min(this.#retryAt, now + NEXT_PAGE_MS);
  }

  deadline(): Instant | undefined {
    if (this.#live.length === 1) return undefined;
    return this.#unsettled.size > 0 ? Math.min(this.#compareAt, this.#retryAt) : this.#compareAt;
  }

  tick(now: Instant): void {
    this.#sweepIfDue();
    if (this.#unsettled.size > 0 && now >= this.#retryAt) this.#retryUnconfirmed(now);
    if (now < this.#compareAt) return;
    this.#scheduleCompare(now);
    this.#compareWithNeighbour();
  }

  /**
   * Updates whether a record is settled, and drops a settled record that this node is not responsible for.
   */
  #review(held: StoredRecord): void {
    const ref = refOf(held.record);
    if (held.directoryNodes.some((id) => id !== this.#parts.id && !held.confirmed.includes(id))) {
      this.#unsettled.set(refText(ref), ref);
      return;
    }
    this.#unsettled.delete(refText(ref));
    if (held.directoryNodes.length === 0) this.#parts.outbox.event({ kind: "record-misplaced" });
    else if (!held.directoryNodes.includes(this.#parts.id)) this.#drop(held.record, "handed-over");
  }

  #retryUnconfirmed(now: Instant): void {
    this.#retryAt = now + this.#options.retryMs * (0.75 + this.#parts.rng.next() / 2);
    const pages = new Map<NodeId, Digest[]>();
    for (const ref of this.#unsettled.values()) {
      const held = this.#store.get(ref);
      if (held === undefined) continue;
      for (const id of held.directoryNodes) {
        if (id === this.#parts.id || held.confirmed.includes(id)) continue;
        const page = pages.get(id) ?? [];
        pages.set(id, page);
        if (page.length < this.#options.batch) page.push(digestOf(held));
      }
    }
    for (const [id, digests] of pages)
      this.#parts.outbox.send(id, { kind: "compare", digests, range: undefined });
  }

  /**
   * Sends a random neighbour one page of digests, for records that the neighbour should also store. The next
   * round continues with the next page.
   */
  #compareWithNeighbour(): void {
    const { id, rng, outbox } = this.#parts;
    const others = this.directoryNodesOf(id, this.#options.directoryNodes * 2).filter(
      (other) => other !== id,
    );
    const peer = others[rng.int(Math.max(1, others.length))];
    if (peer === undefined) return;
    const after = this.#compareAfter;
    const rest = Array.from(this.#store.all())
      .filter(({ record, directoryNodes }) => directoryNodes.includes(peer) && refText(record) > after)
      .sort((a, b) => (refText(a.record) < refText(b.record) ? -1 : 1));
    const page = rest.slice(0, this.#options.batch);
    const last = page.at(-1);
    const isLastPage = last === undefined || page.length === rest.length;
    const through = isLastPage ? LAST_TEXT : refText(last.record);
    this.#compareAfter = isLastPage ? "" : through;
    if (isLastPage) this.#backoff = Math.min(this.#backoff + 1, BACKOFF_MAX);
    outbox.send(peer, { kind: "compare", digests: page.map(digestOf), range: { after, through } });
  }

  #sweepIfDue(): void {
    if (!this.#store.isSweepDue) return;
    const { gone, changed } = this.#store.sweep();
    const evictions = this.evictions.state;
    const text = JSON.stringify(evictions?.evicted ?? []);
    if (evictions !== undefined && text !== this.#persistedEvictions)
      this.#parts.outbox.push({ kind: "persist-evictions", evictions });
    this.#persistedEvictions = text;
    for (const { record } of gone) this.#drop(record, "evicted");
    for (const { held, dropped } of changed) {
      this.#parts.outbox.push({ kind: "unpersist", record: dropped });
      this.#review(held);
    }
  }

  #drop(record: DirectoryRecord, reason: "handed-over" | "evicted"): void {
    const ref = refOf(record);
    this.#store.remove(ref);
    this.#unsettled.delete(refText(ref));
    this.#parts.outbox.push({ kind: "unpersist", record });
    this.#parts.outbox.event({ kind: "record-dropped", ref, reason });
  }

  /** Resets the anti-entropy backoff, because copies differ or may differ. */
  #resetBackoff(now: Instant): void {
    const wasBackedOff = this.#backoff > 1;
    this.#backoff = 1;
    if (wasBackedOff) this.#compareAt = Math.min(this.#compareAt, now + this.#nextPauseMs());
  }

  #scheduleCompare(now: Instant): void {
    this.#compareAt = now + this.#nextPauseMs();
  }

  #nextPauseMs(): number {
    return this.#backoff * this.#options.compareIntervalMs * (0.75 + this.#parts.rng.next() / 2);
  }
}

function refOf({ kind, key }: RecordRef): RecordRef {
  return { kind, key };
}

export function digestOf(held: StoredRecord): Digest {
  return { ...refOf(held.record), hash: hashOf(held) };
}
