/** Lookups in the record of loaded images: which image a tag or a pin refers to on an architecture. */
import { compareText } from "../../../core/directory/kinds/kind.ts";
import type { LoadEntry } from "../../../core/directory/kinds/loaded-images.ts";
import { canonicalReference } from "../../../model/images/image-name.ts";
import { isBuild } from "../../../model/images/load-choice.ts";
import { wasmArchitecture } from "../../../model/images/loaded-image.ts";
import { pinnedReference } from "../../../model/images/pin.ts";
import { allNamespaces, isVisibleTo, mayUseImage } from "../../../model/images/pull-access.ts";

export const loadsMax = 1_000;
export const loadsPerTag = 20;

export function runsOn(entry: Pick<LoadEntry, "architecture">, architecture: string | undefined): boolean {
  return entry.architecture === architecture || entry.architecture === wasmArchitecture;
}

/** Returns whether every namespace that may use `other` may also use `load`. */
export function covers(load: Pick<LoadEntry, "namespaces">, other: Pick<LoadEntry, "namespaces">): boolean {
  return (other.namespaces ?? [allNamespaces]).every((namespace) => mayUseImage(load, namespace));
}

/** Returns whether a user has deleted the image. After a pull of its tag, a load is removed but keeps its holders. */
export function isDeleted({ isRemoved, holders }: LoadEntry): boolean {
  return isRemoved && holders.length === 0;
}

export function digestReference({ reference, digest }: Pick<LoadEntry, "reference" | "digest">): string {
  return pinnedReference({ image: reference, digest });
}

export class LoadIndex {
  /** All entries, newest first. */
  readonly entries: readonly LoadEntry[];
  readonly #byTag: ReadonlyMap<string, readonly LoadEntry[]>;
  readonly #byDigest: ReadonlyMap<string, readonly LoadEntry[]>;

  constructor(entries: readonly LoadEntry[]) {
    this.entries = entries.toSorted((a, b) => b.version - a.version || compareText(a.slot, b.slot));
    this.#byTag = Map.groupBy(this.entries, ({ reference }) => canonicalReference(reference));
    this.#byDigest = Map.groupBy(this.entries, (entry) => canonicalReference(digestReference(entry)));
  }

  /** Returns the loads of a tag or of `NAME@DIGEST`, newest first. Includes removed loads. */
  loadsOf(reference: string): readonly LoadEntry[] {
    const key = canonicalReference(reference);
    return this.#byTag.get(key) ?? this.#byDigest.get(key) ?? [];
  }

  /** Returns the last load of a tag for each architecture and namespace, newest first, among those that `counts`. */
  currentOf(tag: string, counts: (entry: LoadEntry) => boolean = () => true): readonly LoadEntry[] {
    const last: LoadEntry[] = [];
    for (const entry of this.#byTag.get(canonicalReference(tag))?.filter(counts) ?? [])
      if (
        !last.some((newer) => (newer.isRemoved || runsOn(newer, entry.architecture)) && covers(newer, entry))
      )
        last.push(entry);
    return last.filter(({ isRemoved }) => !isRemoved);
  }

  /** Returns the loads that holders keep: the current ones, and the last `image load`, which a restart may take. */
  heldOf(tag: string): readonly LoadEntry[] {
    return [...new Set([...this.currentOf(tag), ...this.currentOf(tag, (entry) => !isBuild(entry))])];
  }

  held(): readonly LoadEntry[] {
    return [...this.#byTag.keys()].flatMap((tag) => this.heldOf(tag));
  }

  /** Returns the current loads that would be hidden if `load` were marked as removed. */
  hiddenBy(load: LoadEntry): readonly LoadEntry[] {
    return this.currentOf(load.reference).filter((one) => one.version <= load.version && covers(load, one));
  }

  current(): readonly LoadEntry[] {
    return [...this.#byTag.keys()].flatMap((tag) => this.currentOf(tag));
  }

  isCurrent({ reference, digest }: LoadEntry): boolean {
    return this.currentOf(reference).some((entry) => entry.digest === digest);
  }

  pinned(tag: string, digest: string, namespaces?: readonly string[]): LoadEntry | undefined {
    return this.loadsOf(tag).find((entry) => entry.digest === digest && isVisibleTo(entry, namespaces));
  }

  /**
   * Returns the image that an architecture runs for a pinned load: the one that was current at the time of
   * that load, or else the first later `image load`.
   */
  variantOf(pinned: LoadEntry, architecture: string): LoadEntry | undefined {
    if (runsOn(pinned, architecture)) return pinned;
    const fitting = this.loadsOf(pinned.reference).filter(
      (entry) =>
        runsOn(entry, architecture) && covers(entry, pinned) && (pinned.isRemoved || !entry.isRemoved),
    );
    return (
      fitting.find(({ version }) => version <= pinned.version) ?? fitting.findLast((entry) => !isBuild(entry))
    );
  }

  /**
   * Returns the entries that a new load may overwrite, the best first: those beyond the last `loadsPerTag` of
   * its tag, architecture and namespace. A full record also gives up removed loads, and then any replaced ones.
   */
  obsolete(load: Pick<LoadEntry, "reference" | "architecture" | "namespaces">): readonly LoadEntry[] {
    const own = this.loadsOf(load.reference).filter(
      (entry) => entry.architecture === load.architecture && covers(load, entry),
    );
    const surplus = own.slice(loadsPerTag - 1).toReversed();
    if (this.entries.length < loadsMax) return surplus;
    const current = new Set(this.current());
    const others = this.entries.filter((entry) => !current.has(entry)).toReversed();
    return [...surplus, ...others.toSorted((a, b) => Number(b.isRemoved) - Number(a.isRemoved))];
  }

  /** Returns the loads that references of the form `NAME@DIGEST` need, on any architecture. */
  neededBy(references: readonly string[]): ReadonlySet<LoadEntry> {
    const architectures = [...new Set(this.entries.map(({ architecture }) => architecture))];
    const loads = references
      .flatMap((reference) => this.loadsOf(reference))
      .filter(
        (load) =>
          this.loadsOf(load.reference).find((one) => one.digest === load.digest && covers(one, load)) ===
          load,
      );
    return new Set(loads.flatMap((load) => architectures.flatMap((one) => this.variantOf(load, one) ?? [])));
  }
}
