import * as v from "valibot";

/** Parses and validates JSON. Returns undefined if the text is not JSON or does not match the schema. */
export function parseJson<Output>(
  schema: v.GenericSchema<unknown, Output>,
  text: string,
): Output | undefined {
  const result = v.safeParse(v.pipe(v.string(), v.parseJson(), schema), text);
  return result.success ? result.output : undefined;
}
