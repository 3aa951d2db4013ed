/** Formats CPU amounts. `formatCpu` is also used in the scheduling reasons that the cores store. */

/** `250m`, or whole cores as `2`. */
export function formatCpu(millis: number): string {
  return millis % 1000 === 0 ? `${millis / 1000}` : `${Math.floor(millis)}m`;
}

/** As a percentage of one core: `0.4 %`, `130 %`; empty for an unknown value. */
export function formatCpuPercent(cpuMillis: number | undefined): string {
  return cpuMillis === undefined ? "" : `${(cpuMillis / 10).toFixed(cpuMillis < 100 ? 1 : 0)} %`;
}
