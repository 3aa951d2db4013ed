/** Compares the failed requests of a new version with those of the old one. docs/internals/protocols/traffic.md has the reasons. */
import { sumOf, type RequestCounts } from "../../../model/ingress/traffic.ts";
import type { Instant } from "../../machine.ts";

interface Pair {
  readonly fresh: RequestCounts;
  readonly old: RequestCounts;
}

/** The requests of about two seconds. */
export interface Sample extends Pair {
  readonly at: Instant;
  /** No old replica was ready. */
  readonly isAlone: boolean;
}

/** A version passes after this many requests, unless its share of errors is higher by `excess`. */
const passing = { requests: 20, excess: 0.05 };
/** A version can fail only with a share of errors that is higher by this much. */
const margin = 0.15;
/** Errors must go on for this long, so that a rough start fails no version. */
const lastingMs = 3_000;
/**
 * `odds`: how much better "the new version fails more" must explain the errors than chance does. `errors` is needed
 * if all requests fail, and more at a lower share. An early verdict needs more, because it is tried with each report.
 */
const evidenceMin = { early: { odds: 1_000, errors: 6 }, last: { odds: 100, errors: 1.5 } };

/** Returns whether the new version has served enough requests as well as the old one. */
export function passes(samples: readonly Sample[]): boolean {
  const pairs = pairsOf(samples);
  return freshOf(pairs).requests >= passing.requests && excessOf(pairs) < passing.excess;
}

/** Returns whether the new version clearly fails more requests than the old one. */
export function fails(samples: readonly Sample[], when: keyof typeof evidenceMin): boolean {
  const pairs = pairsOf(samples);
  const overall = { fresh: freshOf(pairs), old: baselineOf(samples) };
  const { odds, errors } = evidenceMin[overall.fresh.requests < passing.requests ? "early" : when];
  const firstErrorAt = samples.find(({ fresh }) => fresh.errors > 0)?.at ?? Infinity;
  return (
    overall.fresh.errors * excessOf([overall]) >= errors &&
    [pairs, [overall], pairsOf(samples, firstErrorAt + lastingMs)].every((one) => excessOf(one) >= margin) &&
    [2, 5, 30].some((ratio) => logOddsOf(pairs, ratio) >= Math.log(odds))
  );
}

export function freshOf(pairs: readonly Pair[]): RequestCounts {
  return sumOf(pairs.map(({ fresh }) => fresh));
}

/**
 * Pairs the new version's requests with the old version's of the same moment, so that an outage weighs on both.
 * Those that it served alone are paired with all of the old version's.
 */
function pairsOf(samples: readonly Sample[], since = -Infinity): readonly Pair[] {
  const { alone = [], beside = [] } = Object.groupBy(
    samples.filter(({ at }) => at >= since),
    ({ isAlone }) => (isAlone ? "alone" : "beside"),
  );
  const last = { fresh: freshOf(alone), old: baselineOf(samples) };
  return [...beside, last].filter(({ fresh, old }) => fresh.requests > 0 && old.requests > 0);
}

/** Returns the old version's requests, at their latest share of errors if that was higher, as when an outage had just begun. */
function baselineOf(samples: readonly Sample[]): RequestCounts {
  let [latest, share] = [sumOf([]), 0];
  for (const { old } of samples.toReversed()) {
    latest = sumOf([latest, old]);
    // Fewer errors, such as 3 of 5 or 6 of 18, may be chance.
    if (latest.errors ** 2 > 2 * latest.requests) share = Math.max(share, latest.errors / latest.requests);
  }
  return { requests: latest.requests, errors: Math.max(latest.errors, share * latest.requests) };
}

/** Returns by how much the new version's share of errors exceeds the old one's. NaN without a pair. */
function excessOf(pairs: readonly Pair[]): number {
  const excess = pairs.map(({ fresh, old }) => ({
    requests: fresh.requests,
    errors: fresh.errors - (fresh.requests * old.errors) / old.requests,
  }));
  const { requests, errors } = sumOf(excess);
  return errors / requests;
}

/**
 * Returns the log-likelihood ratio of "a request to the new version fails `ratio` times as often" to "as often".
 * By chance alone, the errors of a pair divide as its requests do.
 */
function logOddsOf(pairs: readonly Pair[], ratio: number): number {
  let sum = 0;
  for (const { fresh, old } of pairs) {
    const weight = (ratio * fresh.requests + old.requests) / (fresh.requests + old.requests);
    sum += fresh.errors * Math.log(ratio) - (fresh.errors + old.errors) * Math.log(weight);
  }
  return sum;
}
