import { controlCharPattern } from "../../model/sanitize.ts";

/** Formats aligned columns. Widths are measured in terminal cells, so wide characters count twice. */
export function formatTable(headings: readonly string[], rows: readonly (readonly string[])[]): string {
  const cells = [headings, ...rows.map((row) => row.map(printable))];
  const widths = headings.map((_, column) =>
    Math.max(...cells.map((row) => Bun.stringWidth(row[column] ?? ""))),
  );
  return cells
    .map((row) =>
      row
        .map((cell, column) =>
          column === row.length - 1 ? cell : cell + " ".repeat((widths[column] ?? 0) - Bun.stringWidth(cell)),
        )
        .join("  ")
        .trimEnd(),
    )
    .map((line) => `${line}\n`)
    .join("");
}

/**
 * Replaces control characters, so that untrusted text cannot move the cursor or break a line. An empty cell
 * becomes `-`.
 */
function printable(cell: string): string {
  return cell === "" ? "-" : cell.replace(controlCharPattern, " ");
}

/** Formats aligned `name: value` lines. */
export function formatFacts(facts: readonly (readonly [string, string])[]): string {
  const width = Math.max(...facts.map(([name]) => name.length)) + 2;
  return facts.map(([name, value]) => `${`${name}:`.padEnd(width)}${printable(value)}\n`).join("");
}
