/** Exact parsing and canonical formatting of quantities such as `500m` and `1.5Gi`. */

const pattern =
  /^([+-]?)(?=\.?\d)(\d{0,40})(?:\.(\d{0,40}))?(?:([KMGTPE]i|[numkMGTPE])|[eE]([+-]?\d{1,2}))?$/;
const decimalSuffixes = ["n", "u", "m", "", "k", "M", "G", "T", "P", "E"];
const binarySuffixes = ["", "Ki", "Mi", "Gi", "Ti", "Pi", "Ei"];
const one = 10n ** 9n;
/** Keeps every canonical form within the 40 digits of the pattern. */
const nanosMax = 10n ** 39n;

/** Returns a quantity in billionths, rounded away from zero, or undefined if the text is not a quantity. */
export function quantityNanos(text: string): bigint | undefined {
  const match = pattern.exec(text);
  if (match === null) return undefined;
  const [, sign, whole = "", fraction = "", suffix = "", exponent = "0"] = match;
  const unit = suffix.endsWith("i")
    ? one * 1024n ** BigInt(binarySuffixes.indexOf(suffix))
    : 1000n ** BigInt(decimalSuffixes.indexOf(suffix));
  const shift = Number(exponent) - fraction.length;
  const divisor = 10n ** BigInt(Math.max(-shift, 0));
  const nanos =
    (BigInt(whole + fraction) * unit * 10n ** BigInt(Math.max(shift, 0)) + divisor - 1n) / divisor;
  if (nanos > nanosMax) return undefined;
  return sign === "-" ? -nanos : nanos;
}

/** Formats a quantity as Kubernetes returns it: an integer with the largest suffix of the same family. */
export function canonicalQuantity(text: string): string {
  const nanos = quantityNanos(text);
  if (nanos === undefined) return text;
  if (nanos === 0n) return "0";
  const isBinary = text.endsWith("i") && nanos % one === 0n && nanos >= 1024n * one;
  const [base, suffixes] = isBinary ? [1024n, binarySuffixes] : [1000n, decimalSuffixes];
  let amount = isBinary ? nanos / one : nanos;
  let step = 0;
  for (; amount % base === 0n && step < suffixes.length - 1; step += 1) amount /= base;
  const exponent = 3 * step - 9;
  return /e[+-]?\d/i.test(text) && exponent !== 0 ? `${amount}e${exponent}` : `${amount}${suffixes[step]}`;
}
