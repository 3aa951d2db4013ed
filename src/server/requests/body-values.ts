/** Schemas for the primitive values in request bodies. */
import * as v from "valibot";
import { listLengthMax } from "../../manifest/values/fields.ts";
import { expected, textOf } from "../../manifest/schemas/text-schemas.ts";

export function integerInRange(min: number, max: number) {
  const message = expected(`a whole number from ${min} to ${max}`);
  return v.pipe(
    v.number(message),
    v.safeInteger(message),
    v.minValue(min, message),
    v.maxValue(max, message),
  );
}

export const text = textOf("text");
export const texts = v.pipe(
  v.array(text, expected("a list of strings")),
  v.maxLength(listLengthMax, `more than ${listLengthMax} items`),
);
export const flag = v.boolean(expected("true or false"));
