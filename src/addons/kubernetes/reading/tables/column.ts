/** The building blocks of a Table's columns. */
import type { KubernetesObject } from "../../../../kubernetes/object.ts";
import { listAt, mapAt, valueAt } from "../../../../kubernetes/schema/json.ts";
import { withoutControlChars } from "../../../../model/sanitize.ts";
import { formatSelector } from "../selectors.ts";

export interface Column {
  readonly name: string;
  readonly type: "string" | "integer";
  /** kubectl shows a column with the priority 1 only with `-o wide`. */
  readonly priority: 0 | 1;
  cell(object: KubernetesObject, nowMs: number): string | number;
}

/** A path with dots, or a function of the object as its kind's type. */
type Source<Typed> = string | ((object: Typed, nowMs: number) => unknown);

function read<Typed>(source: Source<Typed>, object: KubernetesObject, nowMs: number): unknown {
  return typeof source === "string" ? valueAt(object, ...source.split(".")) : source(object as Typed, nowMs);
}

/** A list is joined with commas. */
export function text<Typed = KubernetesObject>(
  name: string,
  source: Source<Typed>,
  absent = "<none>",
): Column {
  return {
    name,
    type: "string",
    priority: 0,
    cell: (object, nowMs) => withoutControlChars(String(read(source, object, nowMs) ?? "")) || absent,
  };
}

export function count<Typed = KubernetesObject>(name: string, source: Source<Typed>): Column {
  return {
    name,
    type: "integer",
    priority: 0,
    cell: (object, nowMs) => Number(read(source, object, nowMs) ?? 0),
  };
}

export function since(name: string, path: string, absent = "<unknown>"): Column {
  const age = (object: KubernetesObject, nowMs: number): string | undefined => {
    const time = read(path, object, nowMs);
    return typeof time === "string" ? formatShortAge(nowMs - Date.parse(time)) : undefined;
  };
  return text(name, age, absent);
}

export function wide(...columns: readonly Column[]): readonly Column[] {
  return columns.map((column) => ({ ...column, priority: 1 }));
}

/** Returns a source for one field of each item of a list. */
export function eachOf(path: string, field: string): Source<KubernetesObject> {
  return (object) => listAt(object, ...path.split(".")).flatMap((item) => valueAt(item, field) ?? []);
}

export function selectorAt(path: string): Source<KubernetesObject> {
  return (object) => formatSelector(mapAt(object, ...path.split(".")));
}

export function pairsAt(path: string): Source<KubernetesObject> {
  return (object) => Object.entries(mapAt(object, ...path.split("."))).map((pair) => pair.join("="));
}

export const name = text("Name", "metadata.name");
export const age = since("Age", "metadata.creationTimestamp");

const seconds = { s: 1, m: 60, h: 3_600, d: 86_400, y: 365 * 86_400 };
type Unit = keyof typeof seconds;
const ageFormats: readonly (readonly [below: number, major: Unit, minor?: Unit])[] = [
  [120, "s"],
  [10, "m", "s"],
  [180, "m"],
  [8, "h", "m"],
  [48, "h"],
  [8, "d", "h"],
  [730, "d"],
  [8, "y", "d"],
];

/** Formats a duration as kubectl does, such as `90s`, `3m20s` or `5d`. */
export function formatShortAge(ms: number): string {
  const total = Math.max(0, ms / 1_000);
  const [, major = "y", minor] = ageFormats.find(([below, unit]) => total < below * seconds[unit]) ?? [];
  const rest = minor && Math.floor((total % seconds[major]) / seconds[minor]);
  return `${Math.floor(total / seconds[major])}${major}${rest ? `${rest}${minor}` : ""}`;
}
