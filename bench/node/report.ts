/** Formats of benchmark results. A ratio that misses its target sets the exit code to 1. */
import { median } from "./measure.ts";

export function formatMedian(samples: readonly number[], unit: string): string {
  return `${median(samples).toFixed(1)} ${unit} (${Math.min(...samples).toFixed(1)} to ${Math.max(...samples).toFixed(1)})`;
}

export function printRatio(name: string, ratio: number, bound: "at most" | "at least", target: number): void {
  const isMet = bound === "at most" ? ratio <= target : ratio >= target;
  console.log(`  ${name}: ${ratio.toFixed(3)} (target: ${bound} ${target}${isMet ? "" : "; missed"})`);
  if (!isMet) process.exitCode = 1;
}
