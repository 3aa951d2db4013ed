/**
 * The served objects of one kind, with a bounded log of their changes. A watch is a position in the log, so a
 * slow client needs no buffer of its own.
 *
 * A resourceVersion is the millisecond at which this server saw the change, times 10⁶, plus the object's
 * revision. In the version of a list or a bookmark, the collection's random id takes the place of the revision.
 * A Lease has only its revision, which is exact.
 */
import { randomInt } from "node:crypto";
import type { KubernetesObject } from "../../../../kubernetes/object.ts";
import { revisionOf } from "../../../../kubernetes/objects/records.ts";
import { omitUndefined } from "../../../../model/omit-undefined.ts";

export const logLimits = { changes: 2_000, bytes: 8 * 1024 * 1024 };
const revisions = 1_000_000n;

export interface Change {
  readonly atMs: number;
  /** The object after the change, or its last state if it was deleted. */
  readonly object: KubernetesObject;
  readonly before: KubernetesObject | undefined;
  readonly isDeleted: boolean;
}

interface Entry {
  readonly computed: KubernetesObject;
  readonly served: KubernetesObject;
}

export function timeOf(version: bigint): number {
  return Number(version / revisions);
}

function formatVersion(atMs: number, revision: string | number): string {
  return String(BigInt(atMs) * revisions + (BigInt(revision) % revisions));
}

function stamped(object: KubernetesObject, atMs: number, before?: KubernetesObject): KubernetesObject {
  const revision = object.metadata.resourceVersion ?? revisionOf({ ...object, status: undefined });
  // A computed creation time is an estimate, which must not move while the object exists.
  const { creationTimestamp } = (before ?? object).metadata;
  const resourceVersion = object.kind === "Lease" ? String(revision) : formatVersion(atMs, revision);
  return {
    ...object,
    metadata: { ...object.metadata, ...omitUndefined({ creationTimestamp, resourceVersion }) },
  };
}

export class Collection {
  /** Called after each update that changes an object. */
  readonly listeners = new Set<() => void>();
  readonly #id = randomInt(Number(revisions));
  readonly #namespaces = new Map<string, ReadonlyMap<string, Entry>>();
  readonly #log: (Change & { readonly bytes: number })[] = [];
  #logBytes = 0;
  #forgottenMs = 0;
  #clockMs = 0;

  /** Returns a time that is not before any logged change, and is before all future changes. */
  now(): number {
    return (this.#clockMs = Math.max(this.#clockMs, Date.now()));
  }

  versionAt(atMs: number): string {
    return formatVersion(atMs, this.#id);
  }

  isOwnListVersion(version: bigint): boolean {
    return Number(version % revisions) === this.#id && timeOf(version) <= this.#clockMs;
  }

  /** Returns the time of the first logged change with this version. */
  loggedAt(version: bigint): number | undefined {
    const text = String(version);
    return this.#log.find(({ object }) => object.metadata.resourceVersion === text)?.atMs;
  }

  get namespaces(): readonly string[] {
    return [...this.#namespaces.keys()];
  }

  get(namespace: string | undefined, name: string): KubernetesObject | undefined {
    return this.#namespaces.get(namespace ?? "")?.get(name)?.served;
  }

  /** Returns the objects sorted by namespace and name. */
  list(namespace: string | undefined): readonly KubernetesObject[] {
    return (namespace === undefined ? this.namespaces.toSorted() : [namespace]).flatMap((one) =>
      [...(this.#namespaces.get(one) ?? [])]
        .sort(([a], [b]) => (a < b ? -1 : 1))
        .map(([, { served }]) => served),
    );
  }

  /** Returns undefined if the log no longer has all changes after this time. */
  changesAfter(ms: number): readonly Change[] | undefined {
    if (ms < this.#forgottenMs) return undefined;
    return this.#log.slice(this.#log.findLastIndex(({ atMs }) => atMs <= ms) + 1);
  }

  /** Replaces all objects of the given namespaces. Cluster-scoped objects have the namespace "". */
  update(namespaces: ReadonlyMap<string, readonly KubernetesObject[]>): void {
    const atMs = Math.max(this.#clockMs + 1, Date.now());
    const changes = [...namespaces].flatMap(([namespace, objects]) =>
      this.#replace(namespace, objects, atMs),
    );
    if (changes.length === 0) return;
    this.#clockMs = atMs;
    // Trimming comes first, so that a client that keeps up receives an update of any size.
    this.#trim();
    for (const change of changes) {
      const bytes = JSON.stringify(change.object).length;
      this.#log.push({ ...change, bytes });
      this.#logBytes += bytes;
    }
    for (const listener of this.listeners) listener();
  }

  #replace(namespace: string, objects: readonly KubernetesObject[], atMs: number): readonly Change[] {
    const old = this.#namespaces.get(namespace) ?? new Map<string, Entry>();
    const entries = new Map<string, Entry>();
    const changes: Change[] = [];
    for (const computed of objects) {
      const { name, uid } = computed.metadata;
      if (entries.has(name)) continue;
      const entry = old.get(name);
      const before = entry?.served.metadata.uid === uid ? entry?.served : undefined;
      const served =
        entry && Bun.deepEquals(entry.computed, computed) ? entry.served : stamped(computed, atMs, before);
      entries.set(name, { computed, served });
      if (served !== before) changes.push({ atMs, object: served, before, isDeleted: false });
    }
    if (entries.size === 0) this.#namespaces.delete(namespace);
    else this.#namespaces.set(namespace, entries);
    const deletions = [...old]
      .filter(
        ([name, { served }]) =>
          !entries.has(name) || entries.get(name)?.served.metadata.uid !== served.metadata.uid,
      )
      .map(([, { served }]) => ({ atMs, object: stamped(served, atMs), before: served, isDeleted: true }));
    return [...deletions, ...changes];
  }

  #trim(): void {
    let dropped = 0;
    for (const { atMs, bytes } of this.#log) {
      if (this.#log.length - dropped <= logLimits.changes && this.#logBytes <= logLimits.bytes) break;
      this.#forgottenMs = atMs;
      this.#logBytes -= bytes;
      dropped++;
    }
    this.#log.splice(0, dropped);
  }
}
