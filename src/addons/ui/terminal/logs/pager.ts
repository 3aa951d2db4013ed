/**
 * Computes the visible part of a log. Only visible lines are wrapped, so the cost does not depend on the
 * log's size.
 */
import { counted } from "../../../../format/counting.ts";
import { formatLogDay } from "../../../../format/log-origin.ts";
import { dim, hardWrap, gap, span, type Line } from "../line.ts";
import type { Size } from "../screen.ts";
import { formatTimeOfDay } from "../format-time.ts";
import { patternOf, type LogEntry } from "./log.ts";

export interface PagerState {
  readonly entries: readonly LogEntry[];
  readonly search: string;
  /** Whether only matching lines are shown. */
  readonly isFiltered: boolean;
  /** The first row on the screen. Undefined while the screen follows the end of the log. */
  readonly top: { readonly id: number; readonly row: number } | undefined;
  /** The ID of the line with the current match. */
  readonly found: number | undefined;
}

interface Position {
  readonly index: number;
  readonly row: number;
}

export class Pager {
  readonly #state: PagerState;
  readonly #size: Size;
  readonly #pattern: RegExp | undefined;
  readonly #entries: readonly LogEntry[];
  readonly #sourceWidth: number;

  constructor(state: PagerState, size: Size) {
    const pattern = patternOf(state.search);
    this.#state = state;
    this.#size = size;
    this.#pattern = pattern;
    this.#entries =
      state.isFiltered && pattern !== undefined
        ? state.entries.filter(({ text }) => pattern.test(text))
        : state.entries;
    this.#sourceWidth = state.entries.reduce((most, { source }) => Math.max(most, source.length), 0);
  }

  /**
   * Returns the visible rows. `foundRow` is the screen row at which the log line with the current match
   * begins, or undefined if that line is not visible.
   */
  page(): { readonly lines: readonly Line[]; readonly foundRow: number | undefined; readonly below: number } {
    const top = this.#top();
    const lines: Line[] = [];
    let foundRow: number | undefined;
    let index = top.index;
    for (; index < this.#entries.length && lines.length < this.#size.rows; index += 1) {
      if (this.#entries[index]?.id === this.#state.found) foundRow = lines.length;
      lines.push(...this.#rowsOf(index).slice(index === top.index ? top.row : 0));
    }
    return { lines: lines.slice(0, this.#size.rows), foundRow, below: this.#entries.length - index };
  }

  /** Returns the IDs of the matching lines, oldest first. */
  matches(): readonly number[] {
    const pattern = this.#pattern;
    return pattern === undefined
      ? []
      : this.#entries.filter(({ text }) => pattern.test(text)).map(({ id }) => id);
  }

  /** Returns the new `top` after scrolling. Scrolling to the end resumes following. */
  scrolled(rows: number): PagerState["top"] {
    if (rows === Infinity) return undefined;
    const position = rows === -Infinity ? { index: 0, row: 0 } : this.#moved(this.#top(), rows);
    return isBefore(position, this.#lastTop()) ? this.#named(position) : undefined;
  }

  /** Returns the `top` that puts the line's first match a third of the way down the screen. */
  showing(id: number): PagerState["top"] {
    const index = this.#entries.findIndex((one) => one.id === id);
    const row = this.#rowsOf(index).findIndex((line) => line.some(({ style }) => style === "chosen"));
    return this.#named(this.#moved({ index, row: Math.max(0, row) }, -Math.floor(this.#size.rows / 3)));
  }

  #named({ index, row }: Position): PagerState["top"] {
    const entry = this.#entries[index];
    return entry === undefined ? undefined : { id: entry.id, row };
  }

  #top(): Position {
    const { top } = this.#state;
    const last = this.#lastTop();
    if (top === undefined) return last;
    const index = this.#entries.findIndex(({ id }) => id === top.id);
    // The top line has been dropped from the buffer.
    if (index < 0) return { index: 0, row: 0 };
    const position = { index, row: Math.min(top.row, this.#rowsOf(index).length - 1) };
    return isBefore(position, last) ? position : last;
  }

  #lastTop(): Position {
    return this.#moved({ index: this.#entries.length, row: 0 }, -this.#size.rows);
  }

  #moved(from: Position, rows: number): Position {
    let { index } = from;
    let row = from.row + rows;
    while (row < 0 && index > 0) {
      index -= 1;
      row += this.#rowsOf(index).length;
    }
    while (index < this.#entries.length && row >= this.#rowsOf(index).length) {
      row -= this.#rowsOf(index).length;
      index += 1;
    }
    return { index, row: Math.max(0, row) };
  }

  #rowsOf(index: number): readonly Line[] {
    const entry = this.#entries[index];
    if (entry === undefined) return [];
    const time =
      this.#size.columns < 60 ? "" : `${formatLogDay(entry.atMs, Date.now())}${formatTimeOfDay(entry.atMs)} `;
    const lead = `${time}${entry.source.padStart(this.#sourceWidth)}${entry.id === this.#state.found ? ">" : " "} `;
    const parts = this.#pattern === undefined ? [entry.text] : entry.text.split(this.#pattern);
    const line = parts.map((text, at) => span(text, at % 2 === 1 ? "chosen" : undefined));
    const rest = entry.more === 0 ? [] : [[dim(`… and ${counted(entry.more, "more character")}`)]];
    return [...hardWrap(line, this.#size.columns - lead.length), ...rest].map((row, at) => [
      at === 0 ? dim(lead) : gap(lead.length),
      ...row,
    ]);
  }
}

function isBefore(a: Position, b: Position): boolean {
  return a.index < b.index || (a.index === b.index && a.row < b.row);
}
