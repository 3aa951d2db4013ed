/**
 * The autoscaling rule (L1 to L3 in docs/internals/protocols/cohort.md). The rule uses the total load of all
 * replicas, which does not depend on the replica count. Samples from before a scaling step therefore
 * recommend the same count again, and never cause a second step.
 */
import { withinRange } from "../../../model/deployment/autoscaling.ts";
import type { Instant } from "../../machine.ts";
import type { Scale } from "../../../model/deployment/spec.ts";

/** A load within this percentage of the target changes nothing. */
const tolerancePercent = 10;
/** Stabilization window: scaling down goes to the highest count recommended within this time. */
export const stabilizationWindowMs = 5 * 60_000;
/** A poll covers one minute, so a longer gap between polls leaves a period of unknown load. */
const gapMs = 60_000;

/** The leader's observations in one poll. */
export interface LoadSample {
  readonly scale: Scale;
  /** The current desired replica count. */
  readonly replicas: number;
  /**
   * Mean CPU usage over the last minute, in percent of the reserved CPU, for each replica that is or was
   * ready and has samples.
   */
  readonly percents: readonly number[];
  /**
   * Number of replicas that are or were ready but have no samples, because they have just started or their
   * node is unresponsive.
   */
  readonly unmeasured: number;
  /** Whether a rolling update is in progress. */
  readonly isUpdating: boolean;
}

/** The recommendations of the last `stabilizationWindowMs`, oldest first. Empty until the leader has polled. */
export type Recommendations = readonly { readonly at: Instant; readonly replicas: number }[];

export interface Decision {
  readonly replicas: number;
  /** Mean load, or undefined without samples. */
  readonly loadPercent: number | undefined;
  /** Whether the load needs more than `scale.max` replicas. Undefined means unchanged. */
  readonly isOverloaded: boolean | undefined;
  /** The recent recommendations, to pass to the next call of `decide`. */
  readonly recommendations: Recommendations;
}

export function decide(sample: LoadSample, before: Recommendations, now: Instant): Decision {
  const { scale, replicas, percents } = sample;
  const recommended = recommendedBy(sample);
  const isUnbroken = now - (before.at(-1)?.at ?? -Infinity) <= gapMs;
  const recommendation = withinRange(scale, isUnbroken ? recommended : Math.max(recommended, replicas));
  const recommendations = [
    ...before.filter(({ at }) => now - at < stabilizationWindowMs),
    { at: now, replicas: recommendation },
  ];
  const highest = Math.max(...recommendations.map((one) => one.replicas));
  const mean = percents.length === 0 ? undefined : sumOf(percents) / percents.length;
  const isRelieved = mean !== undefined && mean <= scale.cpuPercent;
  return {
    replicas: recommendation > replicas ? recommendation : Math.min(replicas, highest),
    loadPercent: mean === undefined ? undefined : Math.round(mean),
    isOverloaded: recommended > scale.max ? true : isRelieved ? false : undefined,
    recommendations,
  };
}

/**
 * Returns the recommended count, ignoring `min` and `max`. Unmeasured replicas count against a change: as
 * idle when scaling up, and as busy when scaling down.
 */
function recommendedBy({
  scale: { cpuPercent },
  replicas,
  percents,
  unmeasured,
  isUpdating,
}: LoadSample): number {
  if (percents.length === 0) return replicas;
  const capacity = replicas * cpuPercent;
  const least = sumOf(percents);
  if (100 * least > (100 + tolerancePercent) * capacity) return Math.ceil(least / cpuPercent);
  const most = least + unmeasured * Math.max(cpuPercent, least / percents.length);
  const isIdle = 100 * most < (100 - tolerancePercent) * capacity;
  return isIdle && !isUpdating ? Math.ceil(most / cpuPercent) : replicas;
}

function sumOf(figures: readonly number[]): number {
  return figures.reduce((sum, one) => sum + one, 0);
}
