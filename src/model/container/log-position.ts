/**
 * A reader's position in one container log. A read resumes at a timestamp, which several lines may share. The
 * position counts the lines already delivered with that timestamp, so that they can be skipped.
 */
import type { LogLine } from "./log-line.ts";

export class LogPosition {
  #lastMs: number | undefined;
  /** The number of delivered lines with the last timestamp. */
  #count = 0;
  /**
   * The number of already delivered lines that the resumed read will still return, and that must be skipped.
   */
  #toSkip = 0;

  passed({ atMs }: LogLine): void {
    this.#count = atMs === this.#lastMs ? this.#count + 1 : 1;
    this.#lastMs = atMs;
  }

  /** Returns the query that resumes at this position, or `begin` if no line has been delivered. */
  resume<Range extends { readonly tail?: number; readonly sinceMs?: number }>(
    begin: Range,
  ): Omit<Range, "tail"> & { readonly tail?: number; readonly sinceMs?: number } {
    if (this.#lastMs === undefined) return begin;
    this.#toSkip = this.#count;
    const { tail: _tail, ...rest } = begin;
    return { ...rest, sinceMs: this.#lastMs };
  }

  /** Returns whether the line was already delivered before the read resumed. */
  isKnown({ atMs }: LogLine): boolean {
    if (this.#toSkip === 0 || atMs !== this.#lastMs) {
      this.#toSkip = 0;
      return false;
    }
    this.#toSkip -= 1;
    return true;
  }
}
