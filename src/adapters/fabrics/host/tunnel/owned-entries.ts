/**
 * The desired kernel entries of the tunnel (addresses, routes, rules and neighbours), grouped by an owner
 * such as a peer or a deployment. Applies only the differences, and repairs drift.
 */
import { SystemCallError } from "../../../../linux/libc.ts";
import { describe, isSame, keyOf, type KernelEntry } from "./kernel-entry.ts";
import type { KernelTables } from "./kernel-tables.ts";

export class OwnedEntries {
  readonly #tables: KernelTables;
  /**
   * Entries by key, then by owner. Two owners may want the same key, as when two nodes have claimed the same
   * addresses. The last one wins.
   */
  readonly #wanted = new Map<string, Map<string, KernelEntry>>();
  readonly #keys = new Map<string, readonly string[]>();
  /** Errors for entries that the kernel rejected, by key. A rejected entry does not block the others. */
  readonly #failures = new Map<string, string>();

  constructor(tables: KernelTables) {
    this.#tables = tables;
  }

  set(owner: string, entries: readonly KernelEntry[]): void {
    this.setAll([[owner, entries]]);
  }

  /**
   * Replaces the entries of these owners. New entries are added first, in order, and old ones are removed
   * last, in reverse order, so that no route ever lacks its next hop.
   */
  setAll(wanted: readonly (readonly [owner: string, entries: readonly KernelEntry[]])[]): void {
    const stale: (readonly [string, string])[] = [];
    for (const [owner, entries] of wanted) {
      const before = this.#keys.get(owner) ?? [];
      const keys = new Set(entries.map(keyOf));
      if (keys.size === 0) this.#keys.delete(owner);
      else this.#keys.set(owner, [...keys]);
      for (const entry of entries) this.#claim(owner, entry);
      for (const key of before) if (!keys.has(key)) stale.push([owner, key]);
    }
    for (const [owner, key] of stale.toReversed()) this.#release(owner, key);
  }

  /** Returns the error messages of rejected entries. `repair` retries those entries. */
  failures(): readonly string[] {
    return [...this.#failures.values()];
  }

  removeAll(): void {
    for (const owner of [...this.#keys.keys()]) this.set(owner, []);
  }

  #claim(owner: string, entry: KernelEntry): void {
    const key = keyOf(entry);
    const claims = this.#wanted.get(key) ?? new Map<string, KernelEntry>();
    if (isSame(claims.get(owner), entry)) return;
    const present = lastOf(claims);
    claims.delete(owner);
    claims.set(owner, entry);
    this.#wanted.set(key, claims);
    if (!isSame(present, entry)) this.#put(entry);
  }

  #release(owner: string, key: string): void {
    const claims = this.#wanted.get(key);
    const present = claims && lastOf(claims);
    claims?.delete(owner);
    const next = claims && lastOf(claims);
    if (next === undefined) this.#wanted.delete(key);
    if (present !== undefined && next === undefined) this.#remove(present);
    if (next !== undefined && !isSame(present, next)) this.#put(next);
  }

  #put(entry: KernelEntry): void {
    try {
      this.#tables.put(entry);
      this.#failures.delete(keyOf(entry));
    } catch (error) {
      if (!(error instanceof SystemCallError)) throw error;
      this.#failures.set(keyOf(entry), error.message);
    }
  }

  #remove(entry: KernelEntry): void {
    this.#failures.delete(keyOf(entry));
    this.#tables.remove(entry);
  }

  /**
   * Adds missing entries, removes unexpected ones, and returns a description of each repair. Entries for
   * which `isOurs` is false are kept.
   */
  repair(isOurs: (entry: KernelEntry) => boolean): readonly string[] {
    const found = this.#tables.list();
    const repairs: string[] = [];
    for (const [key, claims] of this.#wanted) {
      const present = found.get(key);
      const entry = lastOf(claims);
      if (entry === undefined || isSame(present, entry)) continue;
      const wasRefused = this.#failures.has(key);
      this.#put(entry);
      if (wasRefused || this.#failures.has(key)) continue;
      repairs.push(`${describe(entry)} was ${present === undefined ? "gone" : "changed"}`);
    }
    for (const [key, entry] of found) {
      if (this.#wanted.has(key) || !isOurs(entry)) continue;
      this.#tables.remove(entry);
      repairs.push(`${describe(entry)} was unexpected`);
    }
    return repairs;
  }
}

function lastOf(claims: ReadonlyMap<string, KernelEntry>): KernelEntry | undefined {
  return [...claims.values()].at(-1);
}
