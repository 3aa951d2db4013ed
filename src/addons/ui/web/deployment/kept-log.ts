/** The end of a log, by time, in bounded memory. */
import { harmless } from "../../../../model/unseen.ts";
import type { PageLogLine } from "../../page-messages.ts";

export const keptLinesMax = 10_000;
export const keptCharactersMax = 4_000_000;

export interface KeptLine extends PageLogLine {
  readonly id: number;
  /** `text`, made harmless. */
  readonly shown: string;
}

export interface KeptLog {
  readonly lines: readonly KeptLine[];
  /** Of all lines that came, also those that are dropped. */
  readonly count: number;
}

export const emptyLog: KeptLog = { lines: [], count: 0 };

export function withLines(log: KeptLog, fresh: readonly PageLogLine[]): KeptLog {
  const added = fresh.map((line, at) => ({
    ...line,
    id: log.count + at,
    shown: harmless(line.text.replaceAll("\t", "    ")),
  }));
  // The sort is stable, so lines of one moment stay in their order.
  const lines = [...log.lines, ...added].toSorted((a, b) => a.atMs - b.atMs).slice(-keptLinesMax);
  let characters = 0;
  const tooOld = lines.findLastIndex(
    ({ shown, text }) => (characters += Math.max(shown.length, text.length)) > keptCharactersMax,
  );
  return { lines: lines.slice(tooOld + 1), count: log.count + fresh.length };
}

/** For a file: the text as the program wrote it. */
export function logText(lines: readonly KeptLine[]): string {
  return lines
    .map(({ atMs, replica, text }) => `${new Date(atMs).toISOString()} ${replica} ${text}\n`)
    .join("");
}
