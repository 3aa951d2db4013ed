/** One node's copy of a record that all nodes hold. Entries are only merged, never removed. */
import { compareText, type Kind } from "../../../core/directory/kinds/kind.ts";

export class KnownEntries<Entry> {
  readonly #kind: Kind<Entry>;
  readonly #byName = new Map<string, Entry>();
  #all: readonly Entry[] = [];

  constructor(kind: Kind<Entry>) {
    this.#kind = kind;
  }

  /** All entries, sorted by name. The same array object is returned until an entry changes. */
  get all(): readonly Entry[] {
    return this.#all;
  }

  get(name: string): Entry | undefined {
    return this.#byName.get(name);
  }

  /** Merges the entries, and returns whether anything changed. */
  mergeAll(found: readonly Entry[]): boolean {
    const { name, merge } = this.#kind;
    let hasChanged = false;
    for (const entry of found) {
      const known = this.#byName.get(name(entry));
      const merged = known === undefined ? entry : merge(known, entry);
      this.#byName.set(name(entry), merged);
      hasChanged ||= merged !== known;
    }
    if (hasChanged) this.#all = [...this.#byName.values()].sort((a, b) => compareText(name(a), name(b)));
    return hasChanged;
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
}
