/**
 * JSON Schema (2020-12, as OpenAPI 3.1 has it) out of valibot's schemas. The converter is that of valibot's makers:
 * it knows the kinds of schema that a new field may use, and throws at any other, so the tests find it.
 */
import { toJsonSchema, type ConversionConfig, type JsonSchema as Keywords } from "@valibot/to-json-schema";
import * as v from "valibot";
import { defined } from "../model/assert.ts";

export type JsonSchema = boolean | Keywords;

const config: ConversionConfig = {
  target: "draft-2020-12",
  // The last schema of a pipe counts, for a closed object asks first whether it is an object at all.
  // So a pipe must have no schema behind a transformation: the document would tell that one.
  typeMode: "output",
  // Rules that are functions are left out: the document then accepts more than the API does, never less.
  ignoreActions: ["check", "raw_check", "partial_check", "finite", "transform", "raw_transform", "metadata"],
  overrideRef: ({ referenceId }) => `#/components/schemas/${referenceId}`,
  // Generators of clients know a closed object by `false`; the converter writes `{ not: {} }`.
  overrideSchema: ({ jsonSchema }) => {
    const { additionalProperties: rest } = jsonSchema;
    const isClosed = Bun.deepEquals(rest, { not: {} });
    return isClosed ? { ...jsonSchema, additionalProperties: false } : undefined;
  },
  // A number in a query is text, whose bounds the converter refuses to tell.
  overrideAction: ({ valibotAction: action, jsonSchema }) => {
    if (jsonSchema.type !== "string" || !("requirement" in action)) return undefined;
    if (action.type === "min_value") return { ...jsonSchema, minimum: Number(action.requirement) };
    return action.type === "max_value" ? { ...jsonSchema, maximum: Number(action.requirement) } : undefined;
  },
};

export interface Converted {
  /** The named schemas, for the place that the references name. */
  readonly components: Readonly<Record<string, JsonSchema>>;
  readonly of: (schema: v.GenericSchema) => JsonSchema;
}

/** All in one go: each call of the converter does the named ones anew, and the agent stands still meanwhile. */
export function convertAll(
  schemas: readonly v.GenericSchema[],
  named: Readonly<Record<string, v.GenericSchema>>,
): Converted {
  const { prefixItems = [], $defs = {} } = toJsonSchema(v.tuple(schemas), { ...config, definitions: named });
  return {
    components: $defs,
    of: (schema) => defined(prefixItems[schemas.indexOf(schema)], "a schema that was converted"),
  };
}

/** The fields of a closed object, as parameters of a query have them. */
export function fieldsOf(
  object: v.GenericSchema,
): readonly { readonly name: string; readonly required: boolean; readonly schema: JsonSchema }[] {
  const { properties = {}, required = [] } = toJsonSchema(object, config);
  return Object.entries(properties).map(([name, schema]) => ({
    name,
    required: required.includes(name),
    schema,
  }));
}
