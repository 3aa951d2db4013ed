/**
 * Reusable `Form` values, each of which parses and formats one type of manifest field. Most omit an empty
 * value from the spec, so that adding a field to Muster does not change the hash of a stored spec.
 */
import * as v from "valibot";
import type { Checked } from "../../wire/schemas/template.ts";
import { sortedByKey, uniqueSorted } from "../canonical.ts";
import { parseFlag } from "../values/container.ts";
import { listOf, namedTexts, parsedText, textOf, type NamedTexts } from "../schemas/text-schemas.ts";
import type { Form } from "./field.ts";

type Texts = Readonly<Record<string, string>>;

const trueOrFalse = parsedText("true or false", parseFlag);

/** A boolean that is always present in the spec. */
export const booleanForm: Form<boolean> = { schema: v.optional(trueOrFalse, "false"), write: String };

/** A boolean that is omitted from the spec when false. */
export const optionalTrueForm: Form<true | undefined> = {
  schema: v.optional(
    v.pipe(
      trueOrFalse,
      v.transform((isSo) => isSo || undefined),
    ),
    "false",
  ),
  write: String,
};

/** Returns the form of a required scalar. */
export function required(schema: Checked<string>): Form<string> {
  return { schema, write: String };
}

/** Returns the form of a scalar that is omitted from the spec when unset. */
export function optional<Value extends string | number>(
  schema: Checked<Value>,
  write: (value: Value) => string = String,
): Form<Value | undefined> {
  return { schema: v.optional(schema), write };
}

/** Returns the form of a scalar that is always present in the spec. `text` is its default. */
export function defaulted<Value extends string | number>(
  schema: Checked<Value>,
  text: string,
  write: (value: Value) => string = String,
): Form<Value> {
  return { schema: v.optional(schema, text), write };
}

/**
 * The form of a list of command-line arguments. An empty list overrides the image's value, while an absent
 * one does not.
 */
export const argumentsForm: Form<readonly string[] | undefined> = {
  schema: v.optional(listOf('a list of strings such as [sleep, "60"]', textOf("text"))),
  write: (texts) => texts,
};

/** Returns the form of an unordered set of strings, omitted from the spec when empty. */
export function textSet<Text extends string>(
  list: Checked<readonly Text[]>,
): Form<readonly Text[] | undefined> {
  const unlessEmpty = (texts: readonly Text[]) => (texts.length === 0 ? undefined : texts);
  return {
    schema: v.optional(v.pipe(list, v.transform(unlessEmpty)), []),
    write: unlessEmpty,
    canonical: (texts) => unlessEmpty(uniqueSorted(texts)),
  };
}

/** Returns the form of a string map that is always present in the spec. */
export function textMap(names: NamedTexts): Form<Texts> {
  return { schema: v.optional(namedTexts(names), {}), write: (texts) => texts, canonical: sortedByKey };
}

/** Returns the form of a string map that is omitted from the spec when empty. */
export function optionalTextMap(names: NamedTexts): Form<Texts | undefined> {
  const unlessEmpty = (texts: Texts) => (Object.keys(texts).length === 0 ? undefined : texts);
  return {
    schema: v.optional(v.pipe(namedTexts(names), v.transform(unlessEmpty)), {}),
    write: (texts) => texts,
    canonical: (texts) => unlessEmpty(sortedByKey(texts)),
  };
}
