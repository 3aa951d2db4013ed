/** What all schemas of the edge are made with; faults.ts puts their issues into words. */
import * as v from "valibot";
import type { Checked } from "../wire/template.ts";
import { escapeOf } from "./plain-text.ts";

/**
 * An object that refuses keys it does not know, each with a fault of its own. The message of such a
 * fault carries the known keys for `checkDocument`, which alone also knows the key that was written.
 */
export function closedObject<const Entries extends v.ObjectEntries>(
  entries: Entries,
): Checked<v.InferOutput<v.ObjectSchema<Entries, undefined>>> {
  const known = Object.keys(entries).toSorted().join(" ");
  return v.pipe(
    // To valibot a list is an object too.
    v.custom<object>(
      (value) => typeof value === "object" && value !== null && !Array.isArray(value),
      (issue) => `expected a map of fields, found ${describe(issue.input)}`,
    ),
    v.objectWithRest(entries, v.never(known)),
  );
}

/** What a value is, in words for people. */
export function describe(value: unknown): string {
  if (value === null || value === undefined) return "nothing";
  if (Array.isArray(value)) return "a list";
  if (typeof value === "object") return "a map";
  const text = String(value);
  return quotedWords(text.length > 60 ? `${text.slice(0, 57)}...` : text);
}

/** Between quotes, with escapes for what looks like a space or like nothing. */
export function quotedWords(text: string): string {
  return JSON.stringify(text).replace(/[^\P{Z} ]|\p{Cf}|[\x7f-\x9f]/gu, escapeOf);
}
