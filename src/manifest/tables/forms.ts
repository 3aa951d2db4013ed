/** The forms that most fields have. A spec does without what says nothing, so a new field changes no hash of a stored one. */
import * as v from "valibot";
import type { Checked } from "../../wire/template.ts";
import { sortedByKey, uniqueSorted } from "../canonical.ts";
import { parseFlag } from "../container-values.ts";
import { listOf, namedTexts, parsedText, textOf, type NamedTexts } from "../schemas/text-schemas.ts";
import type { Form } from "./field.ts";

type Texts = Readonly<Record<string, string>>;

const trueOrFalse = parsedText("true or false", parseFlag);

/** True or false, and in every spec. */
export const truth: Form<boolean> = { schema: v.optional(trueOrFalse, "false"), write: String };

/** True, or not in the spec. */
export const mark: Form<true | undefined> = {
  schema: v.optional(
    v.pipe(
      trueOrFalse,
      v.transform((isSo) => isSo || undefined),
    ),
    "false",
  ),
  write: String,
};

/** A text or a number that every manifest has. */
export function required(schema: Checked<string>): Form<string> {
  return { schema, write: String };
}

/** A text or a number, or not in the spec. */
export function optional<Value extends string | number>(
  schema: Checked<Value>,
  write: (value: Value) => string = String,
): Form<Value | undefined> {
  return { schema: v.optional(schema), write };
}

/** A text or a number that is in every spec; `text` stands for it where a manifest leaves it out. */
export function defaulted<Value extends string | number>(
  schema: Checked<Value>,
  text: string,
  write: (value: Value) => string = String,
): Form<Value> {
  return { schema: v.optional(schema, text), write };
}

/** Words of a command line; an empty list says something, too. */
export const words: Form<readonly string[] | undefined> = {
  schema: v.optional(listOf('a list of texts such as [sleep, "60"]', textOf("text"))),
  write: (texts) => texts,
};

/** Texts whose order means nothing; not in the spec where there is none. */
export function textSet(list: Checked<readonly string[]>): Form<readonly string[] | undefined> {
  const unlessEmpty = (texts: readonly string[]) => (texts.length === 0 ? undefined : texts);
  return {
    schema: v.optional(v.pipe(list, v.transform(unlessEmpty)), []),
    write: (texts) => texts,
    canonical: (texts) => unlessEmpty(uniqueSorted(texts)),
  };
}

/** Texts by their names, and in every spec. */
export function textMap(names: NamedTexts): Form<Texts> {
  return { schema: v.optional(namedTexts(names), {}), write: (texts) => texts, canonical: sortedByKey };
}

/** Texts by their names; not in the spec where there is none. */
export function optionalTextMap(names: NamedTexts): Form<Texts | undefined> {
  const unlessEmpty = (texts: Texts) => (Object.keys(texts).length === 0 ? undefined : texts);
  return {
    schema: v.optional(v.pipe(namedTexts(names), v.transform(unlessEmpty)), {}),
    write: (texts) => texts,
    canonical: (texts) => unlessEmpty(sortedByKey(texts)),
  };
}
