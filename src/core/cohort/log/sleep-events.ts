/**
 * The history events `asleep` and `awake`. A replica may sleep thousands of times a day, so only some sleeps
 * are recorded. Removing old sleep events instead is not possible, because watch clients identify an event by
 * its position in the history.
 *
 * The history is replicated state, so changing these limits requires a new protocol version.
 */
import { causeText } from "../../../model/causes/cause.ts";
import { isSleepEvent, type HistoryEvent } from "../../../model/cohort/event.ts";
import type { InstanceReport } from "../../../model/cohort/promise.ts";
import type { PromiseRecord } from "../state.ts";
import { note, type Draft } from "./draft.ts";

/** Every sleep is recorded until this many follow the last event of another kind. */
export const consecutiveSleepsMax = 10;
/** Every sleep is recorded only while the history has fewer sleeps than this. */
export const sleepsMax = 100;
/** Beyond either limit, one sleep is recorded per day. */
const dayMs = 86_400_000;

/** Adds an event if the replica has fallen asleep or has woken. A wake is recorded only if its sleep was. */
export function noteSleep(draft: Draft, before: PromiseRecord, report: InstanceReport): void {
  if (report.sleep === before.sleep) return;
  const history = [...draft.base.history, ...draft.history];
  if (report.sleep === "asleep") {
    const remaining = remainingSleeps(history);
    const lastMs = history.findLast(isAsleepEvent)?.atMs ?? 0;
    if (remaining <= 0 && Math.abs(draft.atMs - lastMs) < dayMs) return;

    note(draft, { kind: "asleep", cause: causeText(remaining > 1 ? "idle" : "idle-often") }, before);
  } else if (report.sleep === undefined && report.ready) {
    const last = history.findLast((event) => event.promise === before.id && isSleepEvent(event));
    if (last?.kind === "asleep") note(draft, { kind: "awake", cause: causeText("awake") }, before);
  }
}

/** Returns how many more sleeps can be recorded before a limit is reached. */
function remainingSleeps(history: readonly HistoryEvent[]): number {
  const consecutive = history.slice(history.findLastIndex((event) => !isSleepEvent(event)) + 1);
  return Math.min(
    consecutiveSleepsMax - consecutive.filter(isAsleepEvent).length,
    sleepsMax - history.filter(isAsleepEvent).length,
  );
}

function isAsleepEvent({ kind }: HistoryEvent): boolean {
  return kind === "asleep";
}
