/**
 * Parses Kubernetes quantities (`500m`, `0.5`, `64Mi`, `1e3`) and durations (`10s`, `500ms`,
 * `2m`, `1h`). Arithmetic is exact. Fractions are rounded up, as in Kubernetes, so a non-zero amount never
 * becomes zero.
 */
import { binaryPowers, exactBytes } from "../../format/bytes.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";

const quantityPattern =
  /^([+-]?)(\d{0,30})(?:\.(\d{0,30}))?(Ki|Mi|Gi|Ti|Pi|Ei|[numkMGTPE]|[eE][+-]?\d{1,3})?$/;

/** Powers of ten of the decimal suffixes. */
const decimalPowers: ReadonlyMap<string, number> = new Map([
  ["n", -9],
  ["u", -6],
  ["m", -3],
  ["k", 3],
  ["M", 6],
  ["G", 9],
  ["T", 12],
  ["P", 15],
  ["E", 18],
]);

const safeMax = BigInt(Number.MAX_SAFE_INTEGER);

/**
 * Returns the quantity `text` multiplied by `scale`, rounded up to an integer. An error is worded to follow
 * the value, and `malformed` is the error for invalid syntax.
 */
export function parseQuantity(
  text: string,
  scale: bigint,
  malformed = "is not a quantity such as 500m, 0.5, 64Mi or 1G",
): Outcome<number, string> {
  const match = quantityPattern.exec(text);
  const integerPart = match?.[2] ?? "";
  const fraction = match?.[3] ?? "";
  if (match === null || integerPart + fraction === "") return refused(malformed);
  const suffix = match[4] ?? "";
  const exponent = /^[eE][+-]?\d/.test(suffix) ? Number(suffix.slice(1)) : (decimalPowers.get(suffix) ?? 0);
  const shift = exponent - fraction.length;
  const digits =
    BigInt(integerPart + fraction) *
    2n ** (binaryPowers.get(suffix) ?? 0n) *
    scale *
    10n ** BigInt(Math.max(0, shift));
  const divisor = 10n ** BigInt(Math.max(0, -shift));
  const value = (digits + divisor - 1n) / divisor;
  if (match[1] === "-" && value > 0n) return refused("must not be negative");
  if (value > safeMax) return refused("is too large");
  return ok(Number(value));
}

/** Parses an amount of CPU into millicores. */
export function parseCpu(text: string): Outcome<number, string> {
  const value = parseQuantity(text, 1000n, "is not an amount of CPU such as 500m, 0.5 or 2");
  const [, count, suffix] = /^(.*\d)([MGTPE]|[KMGTPE]i)$/.exec(text) ?? [];
  if (value.ok && value.value > 0 && count !== undefined)
    return refused(
      suffix === "M"
        ? `is ${count} million cores; m means thousandths, write ${count}m`
        : `is too many cores: the suffix ${suffix} is for bytes`,
    );
  return value;
}

/**
 * Minimum memory amount in bytes. No container starts with less, and this catches `64m` as a typo for `64M`.
 */
export const memoryBytesMin = 1024 * 1024;

/** Parses an amount of memory into bytes. 0 is allowed. */
export function parseMemory(text: string): Outcome<number, string> {
  return parseBytes(text, "memory", memoryBytesMin);
}

/** Parses an amount of disk space, in the notation and range of memory. */
export function parseDisk(text: string): Outcome<number, string> {
  return parseBytes(text, "disk space", memoryBytesMin);
}

/** Minimum size of a file system in bytes: one page. */
export const sizeBytesMin = 4096;

/** Parses a file system size into bytes. 0 means no limit. */
export function parseSize(text: string): Outcome<number, string> {
  return parseBytes(text, "bytes", sizeBytesMin);
}

/** Parses the size of /dev/shm into bytes. 0 is not allowed. */
export function parseSharedMemory(text: string): Outcome<number, string> {
  return nonZero(parseSize(text), sizeBytesMin);
}

/** Minimum log file size in bytes, enough for a few lines of maximum length. */
export const logBytesMin = 64 * 1024;

export function parseLogBytes(text: string): Outcome<number, string> {
  return nonZero(parseBytes(text, "bytes", logBytesMin), logBytesMin);
}

function nonZero(value: Outcome<number, string>, min: number): Outcome<number, string> {
  return value.ok && value.value === 0 ? refused(`is less than ${exactBytes(min)}`) : value;
}

export function parseBytes(text: string, what: string, min: number): Outcome<number, string> {
  // Detect Docker's notation, such as `64m` for 64 MiB, so that the error can suggest `64Mi`.
  const [, count, unit = ""] = /^(\d+(?:\.\d+)?)([kmgt])i?b?$/i.exec(text) ?? [];
  const hint = count === undefined ? "" : `; write ${count}${unit.toUpperCase()}i`;
  const value = parseQuantity(text, 1n, `is not an amount of ${what} such as 64Mi, 1.5Gi or 500M${hint}`);
  if (!value.ok || value.value === 0 || value.value >= min) return value;
  return refused(
    /[0-9]m$/.test(text)
      ? `is less than a byte: m means thousandths, write ${text.slice(0, -1)}Mi`
      : `is less than ${exactBytes(min)}`,
  );
}

const durationUnits: ReadonlyMap<string, number> = new Map([
  ["ms", 1],
  ["s", 1000],
  ["", 1000],
  ["m", 60_000],
  ["h", 3_600_000],
  ["d", 86_400_000],
]);

/**
 * Parses a duration into milliseconds. A bare number means seconds. Units can be combined, largest first:
 * `1m30s`.
 */
export function parseDuration(text: string): Outcome<number, string> {
  const notADuration = refused("is not a duration such as 10s, 500ms, 1m30s or 1h");
  if (!/^\d{1,9}(?:\.\d{1,6})?$|^(?:\d{1,9}(?:\.\d{1,6})?(?:ms|s|m|h|d))+$/.test(text)) return notADuration;
  let durationMs = 0;
  let before = Number.POSITIVE_INFINITY;
  for (const [, count, unit] of text.matchAll(/([\d.]+)(ms|s|m|h|d)?/g)) {
    const size = durationUnits.get(unit ?? "");
    if (size === undefined || size >= before) return notADuration;
    durationMs += Number(count) * size;
    before = size;
  }
  return ok(Math.round(durationMs));
}
