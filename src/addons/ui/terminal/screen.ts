/** Turns frames into the escape sequences that update a terminal, sending only the lines that changed. */
import { truncate, type Line, type Style } from "./line.ts";

export interface Size {
  readonly columns: number;
  readonly rows: number;
}

export interface Frame {
  readonly lines: readonly Line[];
  /** The zero-based cursor position. Screen readers and magnifiers follow the cursor. */
  readonly cursor: { readonly row: number; readonly column: number };
}

const csi = "\u001b[";

/**
 * The SGR code of each style. Red is the only colour, so the dashboard is legible with any terminal palette.
 * Problems also have a `!`, so they stand out without colour.
 */
const codes: Readonly<Record<Style, string>> = { bold: "1", dim: "2", chosen: "7", bad: "31" };

export class Screen {
  readonly #hasColour: boolean;
  #shown: readonly string[] | undefined;
  #cursor = "";

  constructor(hasColour: boolean) {
    this.#hasColour = hasColour;
  }

  /** Forces a full repaint, for example after a resize or after another program used the terminal. */
  forget(): void {
    this.#shown = undefined;
  }

  /** Returns the bytes that update the screen, or an empty string if nothing changed. */
  paint({ lines, cursor }: Frame, { columns, rows }: Size): string {
    const next = Array.from({ length: rows }, (_, row) => this.#bytesOf(truncate(lines[row] ?? [], columns)));
    const shown = this.#shown;
    // Erase the line before writing, not after. If the text fills the screen's width, a following erase (`CSI
    // K`) would remove the last character.
    const changed = next.map((line, row) =>
      line === (shown?.[row] ?? "") ? "" : `${csi}${row + 1}H${csi}K${line}`,
    );
    const bytes = `${shown === undefined ? `${csi}2J` : ""}${changed.join("")}`;
    const place = `${csi}${Math.min(cursor.row + 1, rows)};${Math.min(cursor.column + 1, columns)}H`;
    const hasMoved = place !== this.#cursor;
    [this.#shown, this.#cursor] = [next, place];
    if (bytes === "") return hasMoved ? place : "";
    // Terminals that support synchronized output (mode 2026) show the frame atomically. For the others, the
    // cursor is hidden while drawing.
    return `${csi}?2026h${csi}?25l${bytes}${place}${csi}?25h${csi}?2026l`;
  }

  #bytesOf(line: Line): string {
    let bytes = "";
    let current = "";
    for (const { text, style } of line) {
      const code = style === undefined || (style === "bad" && !this.#hasColour) ? "" : codes[style];
      if (text === "") continue;
      if (code !== current) bytes += `${csi}${code === "" ? "" : `0;${code}`}m`;
      bytes += text;
      current = code;
    }
    return current === "" ? bytes.trimEnd() : `${bytes}${csi}m`;
  }
}
