/**
 * Formatters for byte counts. A cohort's state stores the output of `formatMemory` in the reasons why a
 * replica cannot be placed, so changing the format changes stored text.
 */

/** The exponent (base 2) of each binary suffix. */
export const binaryPowers: ReadonlyMap<string, bigint> = new Map([
  ["Ki", 10n],
  ["Mi", 20n],
  ["Gi", 30n],
  ["Ti", 40n],
  ["Pi", 50n],
  ["Ei", 60n],
]);

/** Formats with a binary unit and at most one decimal: `64Mi`, `1.5Gi`. */
export function formatBytes(bytes: number): string {
  const units = ["", "Ki", "Mi", "Gi", "Ti", "Pi"];
  let value = bytes;
  let unit = 0;
  while (value >= 1024 && unit < units.length - 1) {
    value /= 1024;
    unit += 1;
  }
  return `${Math.round(value * 10) / 10}${units[unit] ?? ""}`;
}

/** Formats without rounding: `64Mi`, `1536Mi`, `1000`. */
export function exactBytes(bytes: number): string {
  for (const [unit, power] of [...binaryPowers].toReversed()) {
    const size = 2 ** Number(power);
    if (bytes >= size && bytes % size === 0) return `${bytes / size}${unit}`;
  }
  return `${bytes}`;
}

/** Formats as `300Mi`. Rounds down, so that free memory is never overstated. */
export function formatMemory(bytes: number): string {
  return `${Math.floor(bytes / (1024 * 1024))}Mi`;
}

/** Formats a size as `820 KiB` or `1.3 MiB`. Returns an empty string for an unknown size. */
export function formatByteSize(bytes: number | undefined): string {
  if (bytes === undefined) return "";
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const power = Math.min(units.length - 1, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  const value = bytes / 1024 ** power;
  return `${value >= 100 ? Math.round(value) : Math.round(value * 10) / 10} ${units[power]}`;
}
