/**
 * One node's copy of a record that all nodes hold.
 *
 * A copy with `RemovalRules` keeps only its newest tombstones. Its *horizon* replaces the evicted ones: the node
 * has had time to receive every entry up to that counter, so an older entry that it lacks has been removed.
 */
import { compareText, type Kind } from "../../../core/directory/kinds/kind.ts";
import { entriesMax } from "../../../core/directory/record.ts";

export interface RemovalRules<Entry> {
  /** Returns the number that orders the changes of an entry. A new entry takes it from `nextCounter`. */
  readonly counter: (entry: Entry) => number;
  readonly isTombstone: (entry: Entry) => boolean;
  /** Returns an entry that wins over a removed one, which a stale copy still has. */
  readonly supersede: (removed: Entry, horizon: number) => Entry;
}

/** The horizon follows the counter of the tombstone at position `horizonAt`, counted from the newest. */
export const tombstoneLimits = { horizonAt: 1_000, kept: 1_500 };

export class KnownEntries<Entry> {
  readonly #kind: Kind<Entry>;
  readonly #removal: RemovalRules<Entry> | undefined;
  readonly #byName = new Map<string, Entry>();
  #all: readonly Entry[] = [];
  /** Newest first. */
  #tombstones: readonly Entry[] = [];
  #horizon = -1;

  constructor(kind: Kind<Entry>, removal?: RemovalRules<Entry>) {
    this.#kind = kind;
    this.#removal = removal;
  }

  /** All entries, sorted by name. The same array object is returned until an entry changes. */
  get all(): readonly Entry[] {
    return this.#all;
  }

  get(name: string): Entry | undefined {
    return this.#byName.get(name);
  }

  get horizon(): number {
    return this.#horizon;
  }

  /** The horizon that the current tombstones call for. */
  get wantedHorizon(): number {
    return this.#counterAt(tombstoneLimits.horizonAt);
  }

  /** Returns a counter that outranks every known entry, and also a removal of that entry, which adds one. */
  get nextCounter(): number {
    const counters = this.#all.map((entry) => this.#removal?.counter(entry) ?? 0);
    return Math.max(0, this.#horizon, ...counters) + 2;
  }

  /** Raises the horizon, and returns whether that evicted any tombstone. */
  raiseHorizon(horizon: number): boolean {
    this.#horizon = Math.max(this.#horizon, horizon);
    return this.#rebuild();
  }

  /** Merges the entries, and returns whether anything changed. */
  mergeAll(found: readonly Entry[]): boolean {
    const { name, merge } = this.#kind;
    let isDirty = false;
    for (const entry of found) {
      const known = this.#byName.get(name(entry));
      const merged = known === undefined ? this.#accepted(entry) : merge(known, entry);
      if (merged === undefined || merged === known) continue;
      this.#byName.set(name(entry), merged);
      isDirty = true;
    }
    return isDirty && this.#rebuild();
  }

  /** Replaces all entries. `all` must be sorted by name. */
  replace(all: readonly Entry[]): void {
    if (all === this.#all) return;
    this.#all = all;
    this.#byName.clear();
    for (const entry of all) this.#byName.set(this.#kind.name(entry), entry);
  }

  /** Returns the local entries that another node's entries (`theirs`) lack or have in an older form. */
  missingFrom(theirs: readonly Entry[]): readonly Entry[] {
    const { name, merge } = this.#kind;
    const byName = new Map(theirs.map((entry) => [name(entry), entry]));
    return this.#all.filter((entry) => {
      const other = byName.get(name(entry));
      return other === undefined || merge(other, entry) !== other;
    });
  }

  /** Returns the entry to store for a name that this copy lacks, or undefined for an evicted tombstone. */
  #accepted(entry: Entry): Entry | undefined {
    const removal = this.#removal;
    if (removal === undefined || removal.counter(entry) > this.#horizon) return entry;
    if (!removal.isTombstone(entry)) return removal.supersede(entry, this.#horizon);
    return removal.counter(entry) < this.#counterAt(tombstoneLimits.kept) ? undefined : entry;
  }

  /** Returns the counter of the tombstone at a position from 1, or -1 if there are fewer. */
  #counterAt(position: number): number {
    const entry = this.#tombstones[position - 1];
    return entry === undefined ? -1 : (this.#removal?.counter(entry) ?? -1);
  }

  /** Evicts old tombstones and sorts the entries. Returns whether `all` has changed. */
  #rebuild(): boolean {
    const { name } = this.#kind;
    if (this.#removal !== undefined) this.#evict(this.#removal);
    const isSame = (entry: Entry): boolean => this.#byName.get(name(entry)) === entry;
    if (this.#byName.size === this.#all.length && this.#all.every(isSame)) return false;
    this.#all = [...this.#byName.values()].sort((a, b) => compareText(name(a), name(b)));
    return true;
  }

  /** All nodes sort tombstones in the same order, so their copies converge. */
  #evict({ counter, isTombstone }: RemovalRules<Entry>): void {
    const { name } = this.#kind;
    const tombstones = [...this.#byName.values()]
      .filter(isTombstone)
      .sort((a, b) => counter(b) - counter(a) || compareText(name(a), name(b)));
    const room = entriesMax - (this.#byName.size - tombstones.length);
    this.#tombstones = tombstones.filter(
      (entry, at) => at < room && (at < tombstoneLimits.kept || counter(entry) > this.#horizon),
    );
    for (const entry of tombstones.slice(this.#tombstones.length)) this.#byName.delete(name(entry));
  }
}
