/**
 * Per-host certificate status ("notes"): why a host is still waiting for a certificate, and whether to report
 * that as a problem. The ingress replica that holds the lock for ordering certificates writes the notes to
 * the store, and all replicas read them.
 */
import { valueBytesMax } from "../../../model/storage/store.ts";
import type { Step } from "./decide.ts";
import type { Note } from "./served.ts";

/**
 * A failure is reported as a problem only after it has lasted this long, so a single failed request is not
 * reported.
 */
export const problemAfterMs = 30_000;

type Entry = [host: string, note: Note];

export class Notes {
  #byHost: ReadonlyMap<string, { readonly note: Note; readonly sinceMs: number }>;

  /**
   * `stored` holds the notes of the previous holder of the ordering lock, so that reported problems stay
   * visible after a failover.
   */
  constructor(stored: readonly Entry[], nowMs: number) {
    this.#byHost = new Map(stored.map(([host, note]) => [host, { note, sinceMs: nowMs }]));
  }

  isProblem(host: string): boolean {
    return this.#byHost.get(host)?.note.isProblem === true;
  }

  /**
   * Updates the notes from each host's next step. A note is kept during retries, until the host has its
   * certificate.
   */
  update(steps: ReadonlyMap<string, Step>, nowMs: number): void {
    this.#byHost = new Map(
      [...steps].flatMap(([host, { action, obstacle, isExpected }]) => {
        const before = this.#byHost.get(host);
        if (obstacle === undefined)
          return before === undefined || (action === undefined && isExpected !== true)
            ? []
            : [[host, before]];
        const sinceMs = before?.sinceMs ?? nowMs;
        const isProblem = this.isProblem(host) || (isExpected !== true && nowMs - sinceMs >= problemAfterMs);
        return [[host, { note: isProblem ? { ...obstacle, isProblem } : obstacle, sinceMs }] as const];
      }),
    );
  }

  /**
   * Returns the notes, shortened to fit in one store value. If they are too large, drops the hints and
   * truncates the messages to 120 characters, then drops hosts, starting with those that have no problem.
   */
  fitted(): Entry[] {
    const fitsInValue = (some: readonly Entry[]) =>
      Buffer.byteLength(JSON.stringify(some)) < valueBytesMax - 100;
    const all = [...this.#byHost]
      .map(([host, { note }]): Entry => [host, note])
      .toSorted(([a], [b]) => Number(this.isProblem(b)) - Number(this.isProblem(a)) || (a < b ? -1 : 1));
    if (fitsInValue(all)) return all;
    let short = all.map(([host, { message, isProblem }]): Entry => [
      host,
      { message: message.slice(0, 120), ...(isProblem === true ? { isProblem } : {}) },
    ]);
    while (!fitsInValue(short)) short = short.slice(0, Math.floor(0.9 * short.length));
    return short;
  }
}
