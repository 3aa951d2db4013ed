/**
 * Formats CPU amounts. `formatCpu` is also used in the scheduling reasons that are stored in a cohort's
 * state.
 */

/** Formats millicores as `250m`, or as `2` for whole CPU cores. */
export function formatCpu(millis: number): string {
  return millis % 1000 === 0 ? `${millis / 1000}` : `${Math.floor(millis)}m`;
}

/**
 * Formats usage as a percentage of one CPU core: `0.4 %`, `130 %`. Returns an empty string for unknown usage.
 */
export function formatCpuPercent(cpuMillis: number | undefined): string {
  return cpuMillis === undefined ? "" : `${(cpuMillis / 10).toFixed(cpuMillis < 100 ? 1 : 0)} %`;
}
