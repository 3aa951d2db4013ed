/**
 * How many replicas a load asks for (docs/internals/protocols/cohort.md, L1 to L3). The rule works with the sum of all replicas, which more replicas do not change:
 * so figures from before a step ask for the same number again, and never for a second step.
 */
import { withinRange, type Scale } from "../../../model/scale.ts";
import type { Instant } from "../../machine.ts";

/** A load within so many hundredths of the wanted one changes nothing. */
const tolerancePercent = 10;
/** The number goes down to the highest one that was wanted for so long. */
export const calmMs = 5 * 60_000;
/** Nothing is known of a pause between two looks that is longer than the minute which a look covers. */
const gapMs = 60_000;

/** What the steward sees at one look. */
export interface Look {
  readonly scale: Scale;
  /** The number that is wanted now. */
  readonly replicas: number;
  /** Of each replica that is or was ready, and has figures: its mean over the last minute, in percent of the reserved CPU. */
  readonly percents: readonly number[];
  /** Such replicas without figures: they have just started, or their machine does not answer. */
  readonly unmeasured: number;
  /** An update is at work. */
  readonly isUpdating: boolean;
}

/** What the looks of the last `calmMs` asked for, oldest first. Empty for a steward that has not looked yet. */
export type Wishes = readonly { readonly at: Instant; readonly replicas: number }[];

export interface Decision {
  readonly replicas: number;
  /** The mean; undefined without figures. */
  readonly loadPercent: number | undefined;
  /** Undefined: as before. */
  readonly isOverloaded: boolean | undefined;
  /** For the next look. */
  readonly wishes: Wishes;
}

export function decide(look: Look, before: Wishes, now: Instant): Decision {
  const { scale, replicas, percents } = look;
  const asked = askedBy(look);
  const isUnbroken = now - (before.at(-1)?.at ?? -Infinity) <= gapMs;
  const wish = withinRange(scale, isUnbroken ? asked : Math.max(asked, replicas));
  const wishes = [...before.filter(({ at }) => now - at < calmMs), { at: now, replicas: wish }];
  const highest = Math.max(...wishes.map((one) => one.replicas));
  const mean = percents.length === 0 ? undefined : sumOf(percents) / percents.length;
  const isRelieved = mean !== undefined && mean <= scale.cpuPercent;
  return {
    replicas: wish > replicas ? wish : Math.min(replicas, highest),
    loadPercent: mean === undefined ? undefined : Math.round(mean),
    isOverloaded: asked > scale.max ? true : isRelieved ? false : undefined,
    wishes,
  };
}

/** Whatever the range. What is not known counts against a change: as idle on the way up, and as busy on the way down. */
function askedBy({ scale: { cpuPercent }, replicas, percents, unmeasured, isUpdating }: Look): number {
  if (percents.length === 0) return replicas;
  const room = replicas * cpuPercent;
  const least = sumOf(percents);
  if (100 * least > (100 + tolerancePercent) * room) return Math.ceil(least / cpuPercent);
  const most = least + unmeasured * Math.max(cpuPercent, least / percents.length);
  const isIdle = 100 * most < (100 - tolerancePercent) * room;
  return isIdle && !isUpdating ? Math.ceil(most / cpuPercent) : replicas;
}

function sumOf(figures: readonly number[]): number {
  return figures.reduce((sum, one) => sum + one, 0);
}
