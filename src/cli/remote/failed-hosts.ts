/**
 * A cache of the remote machines to which a connection recently failed, so that the next command tries them
 * last. Losing the cache only makes commands slower.
 */
import { readFileSync } from "node:fs";
import * as v from "valibot";
import type { CliContext } from "../terminal/console.ts";
import { replaceFile, userFile } from "./contexts-file.ts";

/** After this time, a failed machine is tried in its normal position in the context's list again. */
const failureKeptMs = 3_600_000;

const fileSchema = v.record(v.string(), v.number());

export class FailedHosts {
  readonly #path: string | undefined;

  constructor(env: CliContext["env"]) {
    this.#path = userFile(env, "cache", "failed-hosts.json");
  }

  /**
   * Returns the hosts in their given order, but with failed hosts last and the most recent failure at the
   * end.
   */
  inOrder<H extends { readonly url: string }>(hosts: readonly H[]): readonly H[] {
    const failed = this.#read();
    return hosts.toSorted((a, b) => (failed.get(a.url) ?? 0) - (failed.get(b.url) ?? 0));
  }

  failed(url: string): void {
    this.#write(this.#read().set(url, Date.now()));
  }

  succeeded(url: string): void {
    const failed = this.#read();
    if (failed.delete(url)) this.#write(failed);
  }

  /** Returns the wall-clock time of each host's last failure. */
  #read(): Map<string, number> {
    try {
      const all = Object.entries(v.parse(fileSchema, JSON.parse(readFileSync(this.#path ?? "", "utf8"))));
      return new Map(all.filter(([, atMs]) => Math.abs(Date.now() - atMs) < failureKeptMs));
    } catch {
      return new Map();
    }
  }

  #write(failed: ReadonlyMap<string, number>): void {
    try {
      if (this.#path !== undefined) replaceFile(this.#path, JSON.stringify(Object.fromEntries(failed)));
    } catch {
      // A read-only home directory must not fail the command.
    }
  }
}
