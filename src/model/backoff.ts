/** Exponential backoff: returns `firstMs`, doubled `doublings` times, but at most `maxMs`. */
export function backoffMs(firstMs: number, maxMs: number, doublings: number): number {
  // The exponent is limited, because zero times Infinity is NaN.
  return Math.min(maxMs, firstMs * 2 ** Math.min(doublings, 64));
}
