/**
 * The number of rounds of randomised tests. A normal run tries each kind of fault in a few rounds. `LONG=1`,
 * which `./check.sh long` sets, runs many, and `LONG=10` ten times as many.
 */
const factor = Number(process.env["LONG"] ?? 0);
if (!Number.isInteger(factor) || factor < 0)
  throw new Error(`LONG is a whole number, not ${JSON.stringify(process.env["LONG"])}`);

export const isLong = factor > 0;

export function rounds(few: number, many: number): number {
  return isLong ? many * factor : few;
}

/** Returns one seed per round, starting at `runSeed`. `SEED=n` runs only that seed. */
export function seeds(few: number, many: number): number[] {
  const only = process.env["SEED"];
  if (only !== undefined) return [Number(only)];
  return Array.from({ length: rounds(few, many) }, (_, index) => runSeed + index);
}

/** The seed of a test's random choices. `./check.sh long` draws a new one and prints it; `RUN_SEED=n` repeats that run. */
export const runSeed = Number(process.env["RUN_SEED"] ?? 1);
if (!Number.isSafeInteger(runSeed) || runSeed < 1)
  throw new Error(`RUN_SEED is a positive whole number, not ${JSON.stringify(process.env["RUN_SEED"])}`);
