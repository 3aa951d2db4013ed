import { assert, defined } from "../../model/assert.ts";
import { emptyConfState, type Entry, entryBytes, type HardState, type Snapshot } from "./entry.ts";

/** The state that a member loads from disk at startup. */
export interface StoredState {
  readonly hardState: HardState;
  /** Undefined for a new member that the leader has not contacted yet. */
  readonly snapshot: Snapshot | undefined;
  /**
   * Contiguous entries up to the last index. The first entry's index is at most the snapshot's index plus
   * one.
   */
  readonly entries: readonly Entry[];
  /** The last index applied to the state machine; at least the snapshot's index. */
  readonly applied: number;
}

interface Position {
  readonly index: number;
  readonly term: number;
}

/**
 * The in-memory Raft log: all entries after the last compaction, durable or not.
 *
 * Invariants:
 * - L1: compacted <= applied <= committed <= lastIndex.
 * - L2: entry indexes have no gaps.
 * - L3: terms never decrease.
 * - L4: an entry at or below `committed` is never replaced.
 */
export class EntryLog {
  #compacted: Position = { index: 0, term: 0 };
  #entries: Entry[] = [];
  #snapshot: Snapshot = { index: 0, term: 0, conf: emptyConfState, data: new Uint8Array(0) };
  #hasSnapshotData = true;
  #received: Snapshot | undefined;
  #persistFrom: number;
  #committed: number;
  #applied: number;

  constructor(stored: StoredState) {
    if (stored.snapshot !== undefined) this.#snapshot = stored.snapshot;
    this.#compacted = { index: this.#snapshot.index, term: this.#snapshot.term };
    const first = stored.entries[0];
    if (first !== undefined && first.index <= this.#snapshot.index) {
      this.#compacted = { index: first.index, term: first.term };
    }
    this.#entries = stored.entries.filter((entry) => entry.index > this.#compacted.index);
    this.#entries.forEach((entry, i) =>
      assert(entry.index === this.#compacted.index + 1 + i, "L2: stored entries have no gaps"),
    );
    assert(this.lastIndex >= this.#snapshot.index, "stored entries reach the snapshot");
    this.#persistFrom = this.lastIndex + 1;
    this.#applied = Math.max(stored.applied, this.#snapshot.index);
    this.#committed = Math.max(stored.hardState.commit, this.#applied);
    assert(this.#committed <= this.lastIndex, "L1: committed entries are stored");
  }

  get firstIndex(): number {
    return this.#compacted.index + 1;
  }

  get lastIndex(): number {
    return this.#compacted.index + this.#entries.length;
  }

  get lastTerm(): number {
    return defined(this.term(this.lastIndex), "a term for the last index");
  }

  get committed(): number {
    return this.#committed;
  }

  get applied(): number {
    return this.#applied;
  }

  /** The latest snapshot of the state machine, sent to followers that are too far behind. */
  get snapshot(): Snapshot {
    return this.#snapshot;
  }

  get hasSnapshotData(): boolean {
    return this.#hasSnapshotData;
  }

  /** Frees the snapshot's data in memory. A follower that needs a snapshot then waits for a new one. */
  dropSnapshotData(): void {
    this.#snapshot = { ...this.#snapshot, data: new Uint8Array(0) };
    this.#hasSnapshotData = false;
  }

  get hasReceivedSnapshot(): boolean {
    return this.#received !== undefined;
  }

  get hasUnpersisted(): boolean {
    return this.#persistFrom <= this.lastIndex;
  }

  get hasUnapplied(): boolean {
    return this.#applied < this.#committed && this.#received === undefined;
  }

  /** Returns the term at `index`, or undefined if the index is compacted or beyond the log. */
  term(index: number): number | undefined {
    if (index === this.#compacted.index) return this.#compacted.term;
    return this.#entries[index - this.firstIndex]?.term;
  }

  matches(index: number, term: number): boolean {
    return this.term(index) === term;
  }

  /** Returns whether a candidate's log is at least as up-to-date as the local log (Raft paper 5.4.1). */
  isUpToDate(lastIndex: number, lastTerm: number): boolean {
    return lastTerm > this.lastTerm || (lastTerm === this.lastTerm && lastIndex >= this.lastIndex);
  }

  /** Entries in [from, to]. */
  slice(from: number, to: number): Entry[] {
    assert(from >= this.firstIndex, "compacted entries are not read");
    return this.#entries.slice(from - this.firstIndex, Math.max(to + 1, from) - this.firstIndex);
  }

  /** Returns as many entries starting at `from` as fit in `bytesMax`, but at least one if any exists. */
  batch(from: number, bytesMax: number): Entry[] {
    assert(from >= this.firstIndex, "compacted entries are not read");
    const result: Entry[] = [];
    let bytes = 0;
    for (let i = from - this.firstIndex; i < this.#entries.length; i++) {
      const entry = defined(this.#entries[i], "an entry inside the log");
      bytes += entryBytes(entry);
      if (result.length > 0 && bytes > bytesMax) break;
      result.push(entry);
    }
    return result;
  }

  /** Appends entries at the end of the log, as a leader does. */
  append(entries: readonly Entry[]): void {
    for (const entry of entries) {
      assert(entry.index === this.lastIndex + 1, "L2: entries have no gaps");
      assert(entry.term >= this.lastTerm, "L3: terms never decrease");
      this.#entries.push(entry);
    }
  }

  /**
   * Appends entries as a follower (Raft paper 5.3). Returns the index up to which this log matches the
   * leader's, or undefined if the previous entry does not match. Matching entries are kept, so that a delayed
   * message never shortens the log.
   */
  appendAfter(
    prevIndex: number,
    prevTerm: number,
    entries: readonly Entry[],
    commit: number,
  ): number | undefined {
    if (!this.matches(prevIndex, prevTerm)) return undefined;
    const fresh = entries.findIndex((entry) => !this.matches(entry.index, entry.term));
    if (fresh !== -1) {
      const from = prevIndex + 1 + fresh;
      assert(from > this.#committed, "L4: committed entries are never replaced");
      this.#entries.length = from - this.firstIndex;
      this.#persistFrom = Math.min(this.#persistFrom, from);
      this.append(entries.slice(fresh));
    }
    const matched = prevIndex + entries.length;
    this.commitTo(Math.min(commit, matched));
    return matched;
  }

  /**
   * Returns the greatest index at or below `index` whose term is at most `term`. The leader's and the
   * follower's logs cannot match above the returned index. The returned term is 0 if that index is outside
   * the local log.
   */
  findConflict(index: number, term: number): Position {
    for (let at = index; at > 0; at--) {
      const own = this.term(at);
      if (own === undefined) return { index: at, term: 0 };
      if (own <= term) return { index: at, term: own };
    }
    return { index: 0, term: 0 };
  }

  commitTo(index: number): void {
    if (index <= this.#committed) return;
    assert(index <= this.lastIndex, "L1: the commit index is within the log");
    this.#committed = index;
  }

  /**
   * Commits `index`, which a quorum has stored, if its entry is from the leader's term (Raft paper 5.4.2).
   */
  maybeCommit(index: number, term: number): boolean {
    if (index <= this.#committed || !this.matches(index, term)) return false;
    this.commitTo(index);
    return true;
  }

  /** Returns the committed entries that are not applied yet. */
  unapplied(): Entry[] {
    return this.hasUnapplied ? this.slice(this.#applied + 1, this.#committed) : [];
  }

  appliedTo(index: number): void {
    assert(index >= this.#applied, "the applied index never decreases");
    assert(index <= this.#committed, "L1: only committed entries are applied");
    this.#applied = index;
  }

  /** Returns the entries not yet passed to the driver for storage, and marks them as passed. */
  takeUnpersisted(): Entry[] {
    const entries = this.slice(Math.max(this.#persistFrom, this.firstIndex), this.lastIndex);
    this.#persistFrom = this.lastIndex + 1;
    return entries;
  }

  /** Replaces the log with a snapshot from the leader. */
  restore(snapshot: Snapshot): void {
    assert(snapshot.index > this.#committed, "L4: a snapshot never lowers the commit index");
    this.#compacted = { index: snapshot.index, term: snapshot.term };
    this.#entries = [];
    this.#snapshot = snapshot;
    this.#hasSnapshotData = true;
    this.#received = snapshot;
    this.#committed = snapshot.index;
    this.#persistFrom = snapshot.index + 1;
  }

  /** Returns the snapshot from `restore` once, and marks it as applied. */
  takeReceivedSnapshot(): Snapshot | undefined {
    const snapshot = this.#received;
    this.#received = undefined;
    if (snapshot !== undefined) this.#applied = Math.max(this.#applied, snapshot.index);
    return snapshot;
  }

  /** Stores a local snapshot to send to followers. The snapshot must not be older than the current one. */
  saveSnapshot(snapshot: Snapshot): void {
    assert(snapshot.index <= this.#applied, "a snapshot holds applied entries only");
    assert(snapshot.index >= this.#snapshot.index, "the snapshot index never decreases");
    this.#snapshot = snapshot;
    this.#hasSnapshotData = true;
  }

  /** Discards entries up to and including `index`. */
  compact(index: number): void {
    if (index <= this.#compacted.index) return;
    assert(index <= this.#applied, "L1: only applied entries are compacted");
    const term = defined(this.term(index), "a term at the compaction point");
    this.#entries = this.#entries.slice(index - this.#compacted.index);
    this.#compacted = { index, term };
  }
}
