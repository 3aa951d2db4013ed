/** The lines of all replicas of a deployment, by time, as far as the view keeps them. */
import { stripVTControlCharacters } from "node:util";
import { span } from "../line.ts";

export const logLinesMax = 10_000;
export const logLineLengthMax = 4_000;

export interface LogEntry {
  /** Stays while lines come and go around it. */
  readonly id: number;
  readonly atMs: number;
  readonly replica: number;
  /** Harmless. */
  readonly text: string;
  /** How many characters are cut off. */
  readonly more: number;
}

export function entryOf(id: number, { atMs, replica, text }: Omit<LogEntry, "id" | "more">): LogEntry {
  // A program's own colours are dropped whole: their remains would be noise.
  const kept = stripVTControlCharacters(text.slice(0, logLineLengthMax)).replaceAll("\t", "    ");
  // A slice would keep the whole of a long line in memory.
  const own = Buffer.from(span(kept).text.trimEnd()).toString();
  return { id, atMs, replica, text: own, more: Math.max(0, text.length - logLineLengthMax) };
}

/** The sort is stable, so lines of one millisecond keep their order. */
export function withEntries(entries: readonly LogEntry[], more: readonly LogEntry[]): readonly LogEntry[] {
  return [...entries, ...more].toSorted((a, b) => a.atMs - b.atMs).slice(-logLinesMax);
}

/** As typed, no pattern; capitals count only where the search has one. Undefined: nothing is searched. */
export function patternOf(search: string): RegExp | undefined {
  if (search === "") return undefined;
  return new RegExp(`(${RegExp.escape(search)})`, search === search.toLowerCase() ? "i" : "");
}
