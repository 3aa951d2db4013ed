/**
 * Computes a schedule's due times in a time zone, in milliseconds since the Unix epoch. Daylight saving
 * changes follow Debian's cron. A fixed time that the clock skips is due right after the jump, and a fixed
 * time that occurs twice is due only the first time. With `*` for the minute or the hour, every moment at
 * which the clock shows a matching time is due.
 *
 * Cores must not import this file: its results depend on the node's time zone database.
 */
// oxlint-disable no-restricted-globals -- Date only converts the given times and never reads the clock.
import type { Calendar } from "./job.ts";
import { lastDay, parseSchedule, type Schedule } from "./schedule.ts";

export interface Timetable {
  readonly schedule?: string | undefined;
  /** Defaults to UTC. */
  readonly timeZone?: string | undefined;
}

const minuteMs = 60_000;
const dayMs = 86_400_000;
/**
 * The limit of the search for a matching day. In the worst case, 29 February falls on a given day of the week
 * once in 40 years.
 */
const daysMax = 41 * 366;

/**
 * Returns the first due time after `afterMs`. Returns undefined if there is no schedule, or if this release
 * cannot parse the schedule or its time zone.
 */
export function nextDue(timetable: Timetable, afterMs: number): number | undefined {
  for (const times of daysFrom(timetable, afterMs, 1)) {
    const time = times.find((one) => one > afterMs);
    if (time !== undefined) return time;
  }
  return undefined;
}

/**
 * Returns the latest due time at or before `untilMs`. The cost does not depend on the number of earlier due
 * times.
 */
export function lastDue(timetable: Timetable, untilMs: number): number | undefined {
  for (const times of daysFrom(timetable, untilMs, -1)) {
    const time = times.findLast((one) => one <= untilMs);
    if (time !== undefined) return time;
  }
  return undefined;
}

/** Returns the local date as the number of days since 1 January 1970. An unknown time zone counts as UTC. */
export function localDay(timeZone: string | undefined, atMs: number): number {
  const clock = clockOf(timeZone ?? "UTC");
  return Math.floor((atMs + (clock === undefined ? 0 : offsetAt(clock, atMs))) / dayMs);
}

export function isTimeZone(name: string): boolean {
  return clockOf(name) !== undefined;
}

/**
 * Yields the due times of each matching day. A day is identified by its local midnight, interpreted as UTC.
 */
function* daysFrom(timetable: Timetable, fromMs: number, step: 1 | -1): Generator<readonly number[]> {
  const schedule = parseSchedule(timetable.schedule ?? "");
  const clock = clockOf(timetable.timeZone ?? "UTC");
  if (!schedule.ok || clock === undefined) return;
  // Start one day early, because a daylight saving jump to midnight moves the skipped times to the next day.
  const first = Math.floor((fromMs + offsetAt(clock, fromMs)) / dayMs) - step;
  for (let count = 0; count < daysMax; count += 1) {
    const midnight = (first + count * step) * dayMs;
    if (hasDay(schedule.value, midnight)) yield timesOf(schedule.value, clock, midnight);
  }
}

function hasDay({ days, months, weekdays, isEitherDay }: Schedule, midnight: number): boolean {
  const date = new Date(midnight);
  if (!months.includes(date.getUTCMonth() + 1)) return false;
  const isLast = new Date(midnight + dayMs).getUTCDate() === 1;
  const byMonth = days.includes(date.getUTCDate()) || (isLast && days.includes(lastDay));
  const byWeek = weekdays.includes(date.getUTCDay());
  return isEitherDay ? byMonth || byWeek : byMonth && byWeek;
}

function timesOf(schedule: Schedule, clock: Intl.DateTimeFormat, midnight: number): readonly number[] {
  const shown = schedule.hours.flatMap((hour) =>
    schedule.minutes.map((minute) => midnight + (hour * 60 + minute) * minuteMs),
  );
  // The window from `from` to `to` covers the local day, because no zone is a full day away from UTC. The
  // window contains at most one clock change, because no zone changes its clocks twice in three days.
  const [from, to] = [midnight - dayMs, midnight + 2 * dayMs];
  const [before, after] = [offsetAt(clock, from), offsetAt(clock, to)];
  if (before === after) return shown.map((time) => time - before);
  const change = changeBetween(clock, from, to);
  const times = shown.flatMap((time) => {
    const moments = [
      ...(time - before < change ? [time - before] : []),
      ...(time - after >= change ? [time - after] : []),
    ];
    return schedule.isFixedTime ? (moments[0] ?? change) : moments;
  });
  return times.toSorted((a, b) => a - b);
}

/** Returns the first minute that has the UTC offset of `to`. */
function changeBetween(clock: Intl.DateTimeFormat, from: number, to: number): number {
  const before = offsetAt(clock, from);
  let [low, high] = [from / minuteMs, to / minuteMs];
  while (high - low > 1) {
    const middle = Math.floor((low + high) / 2);
    if (offsetAt(clock, middle * minuteMs) === before) low = middle;
    else high = middle;
  }
  return high * minuteMs;
}

/** Returns the zone's offset from UTC. */
function offsetAt(clock: Intl.DateTimeFormat, atMs: number): number {
  const [, sign, hours = 0, minutes = 0] = /GMT([+-])(\d\d):(\d\d)/.exec(clock.format(atMs)) ?? [];
  return (sign === "-" ? -1 : 1) * (Number(hours) * 60 + Number(minutes)) * minuteMs;
}

/**
 * Cache of formatters, which are expensive to create. Keys are lower-cased, so the cache has at most one
 * entry per time zone name.
 */
const clocks = new Map<string, Intl.DateTimeFormat>();

function clockOf(timeZone: string): Intl.DateTimeFormat | undefined {
  const key = timeZone.toLowerCase();
  try {
    const clock =
      clocks.get(key) ?? new Intl.DateTimeFormat("en-US", { timeZone, timeZoneName: "longOffset" });
    clocks.set(key, clock);
    return clock;
  } catch {
    return undefined;
  }
}

export const calendar: Calendar = (timetable, atMs) => ({
  lastMs: lastDue(timetable, atMs),
  nextMs: nextDue(timetable, atMs),
});
