/** Derives facts about past replica runs from the history. */
import { isSleepEvent, type HistoryEvent } from "../../../model/cohort/event.ts";
import type { PromiseId } from "../../../model/ids.ts";

/** A replica that exits sooner than this has not shown that it works. */
const runMsMin = 10_000;

/** Returns the slots in which a replica has been running and ready for at least `runMsMin`. */
export function slotsThatRan(history: readonly HistoryEvent[], atMs: number): ReadonlySet<number> {
  const ran = new Set<number>();
  const runs = new Map<PromiseId, HistoryEvent>();
  const end = (run: HistoryEvent | undefined, endMs: number): void => {
    if (run?.replica !== undefined && endMs - run.atMs >= runMsMin) ran.add(run.replica);
  };
  for (const event of history) {
    if (event.promise === undefined || isSleepEvent(event)) continue;
    end(runs.get(event.promise), event.atMs);
    if (event.kind === "running" || event.kind === "ready") runs.set(event.promise, event);
    else runs.delete(event.promise);
  }
  for (const run of runs.values()) end(run, atMs);
  return ran;
}

/** Returns the longest time that a replica took from its start until it was ready; undefined when the history has no such start. */
export function slowestStartMs(history: readonly HistoryEvent[]): number | undefined {
  const starts = new Map<PromiseId, HistoryEvent>();
  const times: number[] = [];
  for (const [at, event] of history.entries()) {
    const { promise, kind } = event;
    if (promise === undefined) continue;
    const start = starts.get(promise);
    if (kind === "ready" && start !== undefined) {
      times.push(event.atMs - start.atMs);
      starts.delete(promise);
    }
    if (kind !== "running") continue;
    // The log entry that records a start also adds an `unready` event, unless the replica is ready
    // immediately.
    const next = history[at + 1];
    if (next?.kind === "unready" && next.promise === promise) starts.set(promise, event);
    else times.push(0);
  }
  return times.length === 0 ? undefined : Math.max(...times);
}
