/**
 * Parses a crontab schedule: five fields, or a shorthand such as `@daily`. src/model/jobs/calendar.ts
 * computes its due times.
 */
import { scheduleLengthMax } from "./job.ts";
import { ok, refused, type Outcome } from "../outcome.ts";

export interface Schedule {
  /** Each list is in ascending order. */
  readonly minutes: readonly number[];
  readonly hours: readonly number[];
  /** Days of the month. `lastDay` stands for the last one. */
  readonly days: readonly number[];
  /** January is 1. */
  readonly months: readonly number[];
  /** Sunday is 0. */
  readonly weekdays: readonly number[];
  /**
   * True if neither `days` nor `weekdays` starts with `*`. In that case, as in cron, a day matches if it is
   * in either list.
   */
  readonly isEitherDay: boolean;
  /**
   * True if neither `minutes` nor `hours` starts with `*`. A DST change neither drops nor repeats such a
   * time.
   */
  readonly isFixedTime: boolean;
}

export const lastDay = 32;

interface Column {
  readonly name: string;
  readonly min: number;
  readonly max: number;
  /** The names of the values, starting at `min`. */
  readonly names?: readonly string[];
}

const minute: Column = { name: "minute", min: 0, max: 59 };
const hour: Column = { name: "hour", min: 0, max: 23 };
const day: Column = { name: "day of the month", min: 1, max: 31 };
const month: Column = {
  name: "month",
  min: 1,
  max: 12,
  names: "january february march april may june july august september october november december".split(" "),
};
const weekday: Column = {
  name: "day of the week",
  min: 0,
  max: 7,
  names: "sunday monday tuesday wednesday thursday friday saturday".split(" "),
};
const columns = [minute, hour, day, month, weekday];
const longestMonths = [31, 29, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];

const shorthands = new Map([
  ["@hourly", "0 * * * *"],
  ["@daily", "0 0 * * *"],
  ["@midnight", "0 0 * * *"],
  ["@weekly", "0 0 * * 0"],
  ["@monthly", "0 0 1 * *"],
  ["@yearly", "0 0 1 1 *"],
  ["@annually", "0 0 1 1 *"],
]);

/** Parses a schedule. The error is a phrase without a subject. */
export function parseSchedule(text: string): Outcome<Schedule, string> {
  if (text.length > scheduleLengthMax) return refused(`is longer than ${scheduleLengthMax} characters`);
  const given = text.trim().toLowerCase();
  const fields = (shorthands.get(given) ?? given).split(/\s+/).map((one) => (one === "?" ? "*" : one));
  const fault = shapeFault(text.trim().split(/\s+/), fields);
  if (fault !== undefined) return refused(fault);
  const lists: (readonly number[])[] = [];
  for (const [at, column] of columns.entries()) {
    const values = valuesOf(fields[at] ?? "", column);
    if (!values.ok) return values;
    lists.push(values.value);
  }
  const [minutes = [], hours = [], days = [], months = [], weekdays = []] = lists;
  const isNamed = (column: Column): boolean => fields[columns.indexOf(column)]?.startsWith("*") === false;
  const isEitherDay = isNamed(day) && isNamed(weekday);
  const longest = Math.max(...months.map((one) => longestMonths[one - 1] ?? 0));
  if (!isEitherDay && days.every((one) => one !== lastDay && one > longest))
    return refused(
      `is never due: none of the selected months has a day ${days[0] ?? 0}; write L for the last day of a month`,
    );
  const isFixedTime = isNamed(minute) && isNamed(hour);
  return ok({ minutes, hours, days, months, weekdays, isEitherDay, isFixedTime });
}

/** Returns a specific error for syntax that users bring from crontabs and other schedulers. */
function shapeFault(given: readonly string[], fields: readonly string[]): string | undefined {
  const [first = ""] = fields;
  const zone = /^(?:CRON_)?TZ=(.*)/i.exec(given[0] ?? "")?.[1];
  if (zone !== undefined)
    return `begins with a time zone, which is a separate field: write timeZone: ${zone}`;
  if (first === "@reboot")
    return "is not supported: a job without a schedule runs once, and a service restarts with its machine";
  if (first === "@every") return 'is not supported: for every 10 minutes, write "*/10 * * * *"';
  if (first.startsWith("@") && !shorthands.has(first))
    return `is not one of ${[...shorthands.keys()].join(", ")}`;
  const length = first.startsWith("@") ? 1 : columns.length;
  if (fields.length === length) return undefined;
  const five = "minute, hour, day of the month, month and day of the week";
  if (fields.length < length) return `needs five fields: ${five}, such as "30 2 * * *"`;
  const isField = /^([\d*]|(sun|mon|tue|wed|thu|fri|sat)\b)/.test(fields[length] ?? "");
  return isField && length > 1
    ? `has ${fields.length} fields, but a schedule has five: ${five}. Omit seconds and years`
    : `has extra text after the time: write "${given.slice(0, length).join(" ")}", and put the program in command`;
}

function valuesOf(field: string, column: Column): Outcome<readonly number[], string> {
  const values = new Set<number>();
  for (const item of field.split(",")) {
    const some = column === day && item === "l" ? ok([lastDay]) : rangeOf(item, column);
    if (!some.ok)
      return refused(`has ${item === "" ? "nothing" : item} as its ${column.name}: ${some.error}`);
    for (const value of some.value) values.add(column === weekday ? value % 7 : value);
  }
  return ok([...values].toSorted((a, b) => a - b));
}

/** Parses one item of a cron field into its values. `5/15` means `5-59/15`, as in most schedulers. */
function rangeOf(item: string, column: Column): Outcome<readonly number[], string> {
  const { min, max, names } = column;
  const [, from = "", to, step] = /^(\*|\w+)(?:-(\w+))?(?:\/(\d+))?$/.exec(item) ?? [];
  const isAll = from === "*" && to === undefined;
  const first = isAll ? min : numberOf(from, column);
  const end = to === undefined ? (isAll || step !== undefined ? max : first) : numberOf(to, column);
  if (first === undefined || end === undefined) {
    const named = names === undefined ? "" : ` or a name such as ${names[1]?.slice(0, 3) ?? ""}`;
    return refused(`write a number from ${min} to ${max}${named}, a range, a list, * or */2`);
  }
  const last = column === weekday && end === 0 && first > 0 ? 7 : end;
  if (last < first) return refused(`a range must ascend, so write ${first}-${max},${min}-${last}`);
  const stride = Number(step ?? 1);
  if (stride < 1 || stride > max - min + 1)
    return refused(
      `the step after / must be from 1 to ${max - min + 1}, because the count restarts at ${min} after ${max}`,
    );
  return ok(Array.from({ length: Math.floor((last - first) / stride) + 1 }, (_, at) => first + at * stride));
}

function numberOf(text: string, { min, max, names = [] }: Column): number | undefined {
  const named = text.length < 3 ? -1 : names.findIndex((word) => word.startsWith(text));
  const value = named >= 0 ? min + named : /^\d{1,2}$/.test(text) ? Number(text) : -1;
  return value >= min && value <= max ? value : undefined;
}
