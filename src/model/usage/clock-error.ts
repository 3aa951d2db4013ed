/** Judges a machine's wall clock by the clocks of other machines. */

/** No clock that has ever been set shows an earlier time: 2020-01-01. */
const earliestMs = 1_577_836_800_000;

export type ClockError =
  /** The clock shows a time before `earliestMs`, and no other machine has a better one. */
  | { readonly kind: "unset" }
  /** The clock is ahead by `aheadMs`, or behind if that is negative. It is `wrong` if a majority says so. */
  | { readonly kind: "wrong" | "mismatch"; readonly aheadMs: number };

/** All times are of the same moment. Returns undefined if the clock agrees with a majority. */
export function clockErrorOf(
  ownMs: number,
  othersMs: readonly number[],
  toleranceMs: number,
): ClockError | undefined {
  const all = [ownMs, ...othersMs].filter((ms) => ms >= earliestMs).toSorted((a, b) => a - b);
  const medianMs = all[all.length >> 1];
  if (medianMs === undefined) return { kind: "unset" };
  const hasMajority = (ms: number): boolean =>
    2 * all.filter((one) => Math.abs(one - ms) < toleranceMs).length > all.length;
  if (hasMajority(ownMs)) return undefined;
  if (ownMs < earliestMs || (hasMajority(medianMs) && Math.abs(ownMs - medianMs) >= toleranceMs))
    return { kind: "wrong", aheadMs: ownMs - medianMs };
  const [aheadMs = 0] = all.map((ms) => ownMs - ms).toSorted((a, b) => Math.abs(b) - Math.abs(a));
  return { kind: "mismatch", aheadMs };
}
