/**
 * A line of the terminal dashboard as a list of styled text spans, with layout functions.
 *
 * A span's style is a separate field, so its text needs no escape sequences, and `span` sanitizes every text.
 * User input therefore cannot reach the terminal as an escape sequence. Widths are in columns, not
 * characters.
 */
import { sanitize } from "../../../model/sanitize.ts";

export type Style = "bold" | "dim" | "bad" | "chosen";

export interface Span {
  readonly text: string;
  readonly style: Style | undefined;
}

export type Line = readonly Span[];

export function span(text: string, style?: Style): Span {
  return { text: sanitize(text), style };
}

export const dim = (text: string): Span => span(text, "dim");
export const bold = (text: string): Span => span(text, "bold");
export const bad = (text: string): Span => span(text, "bad");

export function gap(columns: number): Span {
  return { text: " ".repeat(Math.max(0, columns)), style: undefined };
}

export function styled(line: Line, style: Style): Line {
  return line.map(({ text }) => ({ text, style }));
}

export function textOf(line: Line): string {
  return line.map(({ text }) => text).join("");
}

export function widthOf(line: Line): number {
  return line.reduce((sum, { text }) => sum + Bun.stringWidth(text), 0);
}

/** Returns the longest prefix that fits, without splitting a wide character. */
function headOf(text: string, columns: number): string {
  const head = Bun.sliceAnsi(text, 0, Math.max(0, columns));
  return Bun.stringWidth(head) <= columns ? head : Bun.sliceAnsi(text, 0, Math.max(0, columns - 1));
}

/** Splits a line into the part that fits and the rest. */
function split(line: Line, columns: number): readonly [Line, Line] {
  let available = columns;
  for (const [at, { text, style }] of line.entries()) {
    const width = Bun.stringWidth(text);
    if (width > available) {
      const head = headOf(text, available);
      return [
        [...line.slice(0, at), { text: head, style }],
        [{ text: text.slice(head.length), style }, ...line.slice(at + 1)],
      ];
    }
    available -= width;
  }
  return [line, []];
}

/** Truncates a line, ending it with `…` if it was too long. */
export function truncate(line: Line, columns: number): Line {
  if (widthOf(line) <= columns) return line;
  if (columns < 1) return [];
  const [head] = split(line, columns - 1);
  return [...head, { text: "…", style: head.at(-1)?.style }];
}

/** Pads or truncates a line to exactly `columns`. */
export function fit(line: Line, columns: number): Line {
  const shown = truncate(line, columns);
  return [...shown, gap(columns - widthOf(shown))];
}

/** Aligns `right` to the right edge, and truncates `left` if necessary. */
export function justify(left: Line, right: Line, columns: number): Line {
  return [...fit(left, columns - widthOf(right) - 2), gap(2), ...right];
}

/** Hard-wraps a line at the last column, as a terminal does. */
export function hardWrap(line: Line, columns: number): readonly Line[] {
  const lines: Line[] = [];
  let rest = line;
  do {
    const [head, tail] = split(rest, Math.max(2, columns));
    // Not even one grapheme cluster fits the width, so stop wrapping to avoid an endless loop.
    if (textOf(head) === "") return [...lines, rest];
    lines.push(head);
    rest = tail;
  } while (rest.length > 0);
  return lines;
}

/**
 * Word-wraps a line. `prefix` starts the first output line, and the following lines are indented by the width
 * of `prefix`.
 */
export function paragraph(prefix: Line, line: Line, columns: number): readonly Line[] {
  const indent = widthOf(prefix);
  const available = Math.max(8, columns - indent);
  const lines: Line[] = [];
  let current: Line = [];
  for (const { text, style } of line)
    for (const word of text.split(/(?<= )/)) {
      if (current.length > 0 && widthOf(current) + Bun.stringWidth(word.trimEnd()) > available) {
        lines.push(trimmed(current));
        current = [];
      }
      const pieces =
        Bun.stringWidth(word.trimEnd()) > available
          ? hardWrap([{ text: word, style }], available)
          : [[{ text: word, style }]];
      lines.push(...pieces.slice(0, -1));
      current = [...current, ...(pieces.at(-1) ?? [])];
    }
  return [...lines, trimmed(current)].map((one, at) => [...(at === 0 ? prefix : [gap(indent)]), ...one]);
}

function trimmed(line: Line): Line {
  return line.map((one, at) => (at === line.length - 1 ? { ...one, text: one.text.trimEnd() } : one));
}

/**
 * Lays out a table. Each column is as wide as its widest cell, and the last column takes the remaining width.
 */
export function table(rows: readonly (readonly Line[])[], cellMax = 32): readonly Line[] {
  const widths: number[] = [];
  for (const row of rows)
    for (const [at, cell] of row.entries())
      widths[at] = Math.min(cellMax, Math.max(widths[at] ?? 0, widthOf(cell)));
  return rows.map((row) =>
    row.flatMap((cell, at) => {
      const width = widths[at] ?? 0;
      if (at === row.length - 1) return cell;
      return width === 0 ? [] : [...fit(cell, width), gap(2)];
    }),
  );
}

/** Places two blocks of lines side by side. `right` begins at `column`. */
export function sideBySide(left: readonly Line[], right: readonly Line[], column: number): readonly Line[] {
  return Array.from({ length: Math.max(left.length, right.length) }, (_, row) => [
    ...fit(left[row] ?? [], column - 3),
    gap(3),
    ...(right[row] ?? []),
  ]);
}
