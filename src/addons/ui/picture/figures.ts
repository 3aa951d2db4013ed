/** Figures for people. A figure that is not known is an empty text, and never a zero. */

/** `820 KiB`, `1.3 MiB`. */
export function bytesWords(bytes: number | undefined): string {
  if (bytes === undefined) return "";
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const power = Math.min(units.length - 1, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  const value = bytes / 1024 ** power;
  return `${value >= 100 ? Math.round(value) : Math.round(value * 10) / 10} ${units[power]}`;
}

/** Of one core: `0.4 %`, `130 %`. */
export function cpuWords(cpuMillis: number | undefined): string {
  return cpuMillis === undefined ? "" : `${(cpuMillis / 10).toFixed(cpuMillis < 100 ? 1 : 0)} %`;
}
