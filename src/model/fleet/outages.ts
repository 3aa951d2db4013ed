/** The outages in which a node broke promises, and the score by which placement avoids such a node. */

/** `reboot`: the machine restarted with replicas. `dead`: a leader declared the node's promises broken. */
export const outageKinds = ["reboot", "dead"] as const;
export type OutageKind = (typeof outageKinds)[number];

export interface Outages {
  /** Rises by 1 with each outage, and halves every `halfLifeMs`. */
  readonly score: number;
  /** The number of outages since the score was last 0. */
  readonly count: number;
  /** When the node returned from its last outage, on its own wall clock. */
  readonly lastMs: number;
  readonly lastKind: OutageKind;
}

const halfLifeMs = 6 * 3_600_000;
/** A single outage stays below this score. */
const unreliableScore = 1.5;
/** With this limit, a repaired node is reliable again within 17 hours. */
export const outageScoreMax = 10;

function scoreAt(stored: Outages | undefined, nowMs: number): number {
  return stored === undefined ? 0 : stored.score / 2 ** (Math.max(0, nowMs - stored.lastMs) / halfLifeMs);
}

/**
 * Returns the outages with their current score, or undefined once the score is 0. `stored` has the score as of
 * its `lastMs`. The result is rounded to one decimal, so that the decay causes little gossip.
 */
export function decayed(stored: Outages | undefined, nowMs: number): Outages | undefined {
  const score = Math.round(10 * scoreAt(stored, nowMs)) / 10;
  return stored === undefined || score === 0 ? undefined : { ...stored, score };
}

export function withOutage(stored: Outages | undefined, kind: OutageKind, nowMs: number): Outages {
  return {
    score: Math.min(outageScoreMax, scoreAt(stored, nowMs) + 1),
    count: (decayed(stored, nowMs)?.count ?? 0) + 1,
    lastMs: Math.round(nowMs),
    lastKind: kind,
  };
}

export function isUnreliable(outages: Outages | undefined): boolean {
  return (outages?.score ?? 0) >= unreliableScore;
}

interface Rated {
  readonly isUnreliable?: boolean;
}

/** Sorts reliable nodes first. */
export function compareReliability(a: Rated, b: Rated): number {
  return Number(a.isUnreliable === true) - Number(b.isUnreliable === true);
}
