import * as v from "valibot";

/** Undefined when the text is no JSON, or not of that shape. */
export function parseJson<Output>(
  schema: v.GenericSchema<unknown, Output>,
  text: string,
): Output | undefined {
  const result = v.safeParse(v.pipe(v.string(), v.parseJson(), schema), text);
  return result.success ? result.output : undefined;
}
