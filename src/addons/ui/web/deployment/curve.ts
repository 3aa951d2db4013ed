/** Converts values to SVG paths for a 100 by 100 chart. A missing value is a gap, never a zero. */
import type { Figures } from "../../../../model/usage/past-usage.ts";

/** Returns the line and area paths. `top` is the value at the upper edge. */
export function curveOf(figures: Figures, top: number): { readonly line: string; readonly area: string } {
  const runs: (readonly [x: number, y: number])[][] = [];
  for (const [at, figure] of figures.entries()) {
    if (figure === null) continue;
    if (typeof figures[at - 1] !== "number") runs.push([]);
    runs.at(-1)?.push([xOf(at, figures.length), rounded(100 - (figure / top) * 100)]);
  }
  return {
    // `h0` renders an isolated value as a dot.
    line: runs.map((run) => `M${run.join(" ")}h0`).join(""),
    area: runs.map((run) => `M${run[0]?.[0]},100 ${run.join(" ")}V100Z`).join(""),
  };
}

export function xOf(at: number, count: number): number {
  return rounded((at / Math.max(1, count - 1)) * 100);
}

const rounded = (value: number): number => Math.round(value * 100) / 100;
