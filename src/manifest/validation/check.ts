/**
 * Building blocks for valibot schemas of user input. errors.ts turns the schemas' issues into error messages.
 */
import * as v from "valibot";
import type { Checked } from "../../wire/schemas/template.ts";
import { escapeOf } from "../yaml/decoding.ts";

/**
 * Returns an object schema that reports each unknown key as a separate issue. The issue's message holds only
 * the list of known keys. `checkDocument` builds the user's error, with a suggestion, from that list.
 */
export function closedObject<const Entries extends v.ObjectEntries>(
  entries: Entries,
): Checked<v.InferOutput<v.ObjectSchema<Entries, undefined>>> {
  const known = Object.keys(entries).toSorted().join(" ");
  return v.pipe(
    // Reject arrays here, because valibot's object schema would accept them.
    v.custom<object>(
      (value) => typeof value === "object" && value !== null && !Array.isArray(value),
      (issue) => `expected a map of fields, found ${describe(issue.input)}`,
    ),
    v.objectWithRest(entries, v.never(known)),
  );
}

/** Describes a value for an error message. Misplaced mount options are truncated before their password. */
export function describe(value: unknown): string {
  if (value === null || value === undefined) return "nothing";
  if (Array.isArray(value)) return "a list";
  if (typeof value === "object") return "a map";
  const text = String(value).replace(/(\bpass(?:word)?2?=).+/s, "$1...");
  return quoteEscaped(text.length > 60 ? `${text.slice(0, 57)}...` : text);
}

/** Quotes a string, escaping invisible characters and unusual spaces. */
export function quoteEscaped(text: string): string {
  return JSON.stringify(text).replace(/[^\P{Z} ]|\p{Cf}|[\x7f-\x9f]/gu, escapeOf);
}
