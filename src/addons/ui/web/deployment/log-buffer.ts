/** A bounded buffer of the newest log lines, sorted by time. */
import { formatLogSource, isLogWarning } from "../../../../format/log-origin.ts";
import { sanitize } from "../../../../model/sanitize.ts";
import type { PageLogLine } from "../../page-messages.ts";

export const keptLinesMax = 10_000;
export const keptCharactersMax = 4_000_000;

export interface BufferedLine extends PageLogLine {
  readonly id: number;
  /** The sanitized `text`. */
  readonly shown: string;
}

export interface LogBuffer {
  readonly lines: readonly BufferedLine[];
  /** The number of lines received, including dropped ones. */
  readonly count: number;
  /** Notes about missing nodes, which must not scroll out of view. */
  readonly warnings: readonly string[];
}

export const emptyLog: LogBuffer = { lines: [], count: 0, warnings: [] };

export function withLines(log: LogBuffer, fresh: readonly PageLogLine[]): LogBuffer {
  const added = fresh
    .filter((line) => !isLogWarning(line))
    .map((line, at) => ({
      ...line,
      id: log.count + at,
      shown: sanitize(line.text.replaceAll("\t", "    ")),
    }));
  // The sort is stable, so lines with the same timestamp keep their order.
  const lines = [...log.lines, ...added].toSorted((a, b) => a.atMs - b.atMs).slice(-keptLinesMax);
  let characters = 0;
  const tooOld = lines.findLastIndex(
    ({ shown, text }) => (characters += Math.max(shown.length, text.length)) > keptCharactersMax,
  );
  const warnings = [...new Set([...log.warnings, ...fresh.filter(isLogWarning).map(({ text }) => text)])];
  return { lines: lines.slice(tooOld + 1), count: log.count + fresh.length, warnings };
}

/** Formats the lines for download, with their raw text. */
export function logText(lines: readonly BufferedLine[]): string {
  return lines
    .map((line) => `${new Date(line.atMs).toISOString()} ${formatLogSource(line)} ${line.text}\n`)
    .join("");
}
