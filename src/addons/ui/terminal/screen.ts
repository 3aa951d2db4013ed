/** A terminal's screen: frames in, and out the bytes that change what it shows. */
import { cut, type Line, type Style } from "./line.ts";

export interface Size {
  readonly columns: number;
  readonly rows: number;
}

export interface Frame {
  readonly lines: readonly Line[];
  /** Counted from 0. Screen readers and magnifiers follow it. */
  readonly cursor: { readonly row: number; readonly column: number };
}

const csi = "\u001b[";

/** Red is the only colour, so every palette does; without it a `!` says the same. */
const codes: Readonly<Record<Style, string>> = { bold: "1", dim: "2", chosen: "7", bad: "31" };

export class Screen {
  readonly #hasColour: boolean;
  #shown: readonly string[] | undefined;
  #cursor = "";

  constructor(hasColour: boolean) {
    this.#hasColour = hasColour;
  }

  /** Nothing is known of what the terminal shows: after a resize, or another program. */
  forget(): void {
    this.#shown = undefined;
  }

  /** Empty when nothing has changed. */
  paint({ lines, cursor }: Frame, { columns, rows }: Size): string {
    const next = Array.from({ length: rows }, (_, row) => this.#bytesOf(cut(lines[row] ?? [], columns)));
    const shown = this.#shown;
    // Erased first: `K` after the last column would take that column's character.
    const changed = next.map((line, row) =>
      line === (shown?.[row] ?? "") ? "" : `${csi}${row + 1}H${csi}K${line}`,
    );
    const bytes = `${shown === undefined ? `${csi}2J` : ""}${changed.join("")}`;
    const place = `${csi}${Math.min(cursor.row + 1, rows)};${Math.min(cursor.column + 1, columns)}H`;
    const hasMoved = place !== this.#cursor;
    [this.#shown, this.#cursor] = [next, place];
    if (bytes === "") return hasMoved ? place : "";
    // Terminals that know mode 2026 show the frame at once. In the others the cursor must not be seen running.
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
