/** The buffer of log lines from all replicas of a deployment, sorted by time. */
import { stripVTControlCharacters } from "node:util";
import type { ReplicaLogLine } from "../../../../api/containers.ts";
import { formatLogSource } from "../../../../format/log-origin.ts";
import { span } from "../line.ts";

export const logLinesMax = 10_000;
const logLineLengthMax = 4_000;

export interface LogEntry {
  /** An ID that is stable while other lines are added and dropped. */
  readonly id: number;
  readonly atMs: number;
  /** The replica and its version. */
  readonly source: string;
  /** The sanitized text. */
  readonly text: string;
  /** The number of characters that were cut from the end of an overlong line. */
  readonly more: number;
}

export function entryOf(id: number, line: Omit<ReplicaLogLine, "stream">): LogEntry {
  const { atMs, text } = line;
  // Strip the application's escape sequences entirely, because sanitizing would leave fragments of them.
  const kept = stripVTControlCharacters(text.slice(0, logLineLengthMax)).replaceAll("\t", "    ");
  // Copy the string, because a slice would keep the whole of a long line in memory.
  const own = Buffer.from(span(kept).text.trimEnd()).toString();
  return {
    id,
    atMs,
    source: formatLogSource(line),
    text: own,
    more: Math.max(0, text.length - logLineLengthMax),
  };
}

/**
 * Merges new entries into the buffer. The sort is stable, so lines with the same timestamp keep their order.
 */
export function withEntries(entries: readonly LogEntry[], more: readonly LogEntry[]): readonly LogEntry[] {
  return [...entries, ...more].toSorted((a, b) => a.atMs - b.atMs).slice(-logLinesMax);
}

/**
 * Returns a pattern for a literal search, or undefined for an empty search. The pattern is case-sensitive
 * only if the search has an upper-case letter.
 */
export function patternOf(search: string): RegExp | undefined {
  if (search === "") return undefined;
  return new RegExp(`(${RegExp.escape(search)})`, search === search.toLowerCase() ? "i" : "");
}
