import { expect, test } from "bun:test";
import { parseSchedule } from "./schedule.ts";
import { isTimeZone, lastDue, nextDue } from "./calendar.ts";

function times(schedule: string, timeZone: string, from: string, count: number): string {
  let at = Date.parse(`${from}Z`);
  return Array.from({ length: count }, () => {
    at = nextDue({ schedule, timeZone }, at) ?? 0;
    return new Date(at).toISOString().slice(0, 16);
  }).join(" ");
}

test.each([
  ["30 2 * * *", "Europe/Berlin", "2026-03-28T12:00", "2026-03-29T01:00 2026-03-30T00:30"],
  ["0,30 2 * * *", "Europe/Berlin", "2026-03-28T12:00", "2026-03-29T01:00 2026-03-30T00:00"],
  ["30 2 * * *", "Europe/Berlin", "2026-10-24T12:00", "2026-10-25T00:30 2026-10-26T01:30"],
  ["30 * * * *", "Europe/Berlin", "2026-10-25T00:00", "2026-10-25T00:30 2026-10-25T01:30 2026-10-25T02:30"],
  ["30 * * * *", "Europe/Berlin", "2026-03-29T00:00", "2026-03-29T00:30 2026-03-29T01:30"],
  ["15 2 * * *", "Australia/Lord_Howe", "2026-10-03T00:00", "2026-10-03T15:30 2026-10-04T15:15"],
  ["0 0 * * *", "America/Havana", "2026-10-31T12:00", "2026-11-01T04:00 2026-11-02T05:00"],
  ["30 23 * * *", "America/Nuuk", "2026-03-28T12:00", "2026-03-29T01:00 2026-03-30T00:30"],
  ["0 0 L * *", "UTC", "2028-02-01T00:00", "2028-02-29T00:00 2028-03-31T00:00"],
  ["0 0 29 feb *", "UTC", "2096-03-01T00:00", "2104-02-29T00:00"],
  ["0 0 13 * FRI", "UTC", "2026-01-08T00:00", "2026-01-09T00:00 2026-01-13T00:00"],
  ["0 0 */2 * 5", "UTC", "2026-01-01T00:00", "2026-01-09T00:00 2026-01-23T00:00"],
  [" 5/30\t09 ? * Sat-Sun ", "UTC", "2026-01-03T09:10", "2026-01-03T09:35 2026-01-04T09:05"],
  ["@weekly", "Asia/Kathmandu", "2026-01-01T00:00", "2026-01-03T18:15"],
])("%s in %s after %s", (schedule, zone, from, expected) => {
  expect(times(schedule, zone, from, expected.split(" ").length)).toBe(expected);
});

/**
 * A reference implementation that works like cron: it checks the clock every 15 minutes and catches up on
 * skipped times.
 */
function byWatching(timeZone: string, fromMs: number, isDue: (shown: Date) => boolean, isFixed: boolean) {
  const stepMs = 900_000;
  const format = new Intl.DateTimeFormat("sv-SE", { timeZone, dateStyle: "short", timeStyle: "short" });
  const shownAt = (atMs: number) => Date.parse(`${format.format(atMs).replace(" ", "T")}Z`);
  const found: number[] = [];
  let reached = shownAt(fromMs);
  for (let atMs = fromMs + stepMs; atMs <= fromMs + 288 * stepMs; atMs += stepMs) {
    const shown = shownAt(atMs);
    const passed = [];
    for (; reached < shown; reached += stepMs) passed.push(reached + stepMs);
    if ((isFixed ? passed : [shown]).some((one) => isDue(new Date(one)))) found.push(atMs);
  }
  return found;
}

test.each([
  ["Europe/Berlin", "2026-03-28", "2026-10-24"],
  ["America/Nuuk", "2026-03-28", "2026-10-24"],
  ["America/Havana", "2026-03-07", "2026-10-31"],
  ["America/Santiago", "2026-04-04", "2026-09-05"],
  ["Australia/Lord_Howe", "2026-04-03", "2026-10-02"],
  ["Pacific/Chatham", "2026-04-03", "2026-09-25"],
  ["Antarctica/Troll", "2026-03-28", "2026-10-24"],
])("around the DST changes of %s the due times match a cron that polls the clock", (timeZone, one, other) => {
  for (const fromMs of [one, other].map(Date.parse))
    for (const hour of ["0", "1", "2", "3", "23", "*"]) {
      const timetable = { schedule: `0,45 ${hour} * * *`, timeZone };
      const isDue = (shown: Date) =>
        [0, 45].includes(shown.getUTCMinutes()) && [`${shown.getUTCHours()}`, "*"].includes(hour);
      const expected = byWatching(timeZone, fromMs, isDue, hour !== "*");
      const before = [fromMs, ...expected.slice(0, -1)];
      expect(before.map((atMs) => nextDue(timetable, atMs))).toEqual(expected);
      expect(expected.map((atMs) => lastDue(timetable, atMs))).toEqual(expected);
      expect(expected.slice(1).map((atMs) => lastDue(timetable, atMs - 1))).toEqual(before.slice(1));
    }
});

test("an invalid zone or schedule is never due", () => {
  expect(isTimeZone("Europe/Berlim")).toBe(false);
  expect(nextDue({ schedule: "@daily", timeZone: "Europe/Berlim" }, 0)).toBeUndefined();
  expect(lastDue({}, 0)).toBeUndefined();
});

test.each([
  ["0 0 31 2 *", "never due"],
  ["0 30 2 * * ?", "has 6 fields"],
  ["30 2 * *", "needs five fields"],
  ["", "needs five fields"],
  ["@reboot", "is not supported"],
  ["@every 5m", "*/10"],
  ["@dayly", "@daily"],
  ["CRON_TZ=Europe/Berlin 30 2 * * *", "timeZone: Europe/Berlin"],
  ["30 2 * * * /usr/bin/report", 'write "30 2 * * *"'],
  ["@daily root report", 'write "@daily"'],
  ["*/90 * * * *", "the step after / must be from 1 to 60"],
  ["0 24 * * *", "24 as its hour"],
  ["0 22-2 * * *", "22-23,0-2"],
  ["0 0 * * 5#2", "day of the week"],
])("%p is refused", (text, words) => {
  expect(parseSchedule(text)).toEqual({ ok: false, error: expect.stringContaining(words) });
});
