/** Resource limits that the kernel enforced on a container that kept running. */
import { causeText, joinCauses, type Cause } from "../causes/cause.ts";

/** Counts since the container's start. */
export interface LimitCounts {
  /** Processes that the OOM killer killed. */
  readonly oomKills: number;
  /** Processes and threads that could not be created because of the pids limit. */
  readonly refusedForks: number;
}

export interface LimitHits extends LimitCounts {
  /** When the node last saw a count increase, in wall-clock milliseconds since the Unix epoch. */
  readonly atMs: number;
}

/** The problem clears after this long without another hit. */
export const limitHitsOverMs = 10 * 60_000;

export function areSameCounts(one: LimitCounts | undefined, other: LimitCounts | undefined): boolean {
  return (
    (one?.oomKills ?? 0) === (other?.oomKills ?? 0) && (one?.refusedForks ?? 0) === (other?.refusedForks ?? 0)
  );
}

export function formatLimitHits({ oomKills, refusedForks }: LimitCounts): Cause {
  const processes = (count: number): string => (count === 1 ? "1 process" : `${count} processes`);
  return joinCauses([
    ...(oomKills === 0 ? [] : [causeText("memory-limit", { processes: processes(oomKills) })]),
    ...(refusedForks === 0 ? [] : [causeText("pids-limit", { processes: processes(refusedForks) })]),
  ]);
}
