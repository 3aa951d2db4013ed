/**
 * Converts valibot schemas to JSON Schema 2020-12, as used by OpenAPI 3.1. Uses valibot's official converter.
 * The converter throws on a schema type that it does not support, so the tests catch a new field of such a
 * type.
 */
import { toJsonSchema, type ConversionConfig, type JsonSchema as Keywords } from "@valibot/to-json-schema";
import * as v from "valibot";
import { defined } from "../../model/assert.ts";

export type JsonSchema = boolean | Keywords;

const config: ConversionConfig = {
  target: "draft-2020-12",
  // Describe the last schema of each valibot pipe, because in `closedObject` the first schema only checks
  // that the value is an object. A pipe must therefore have no schema after a transformation, or the document
  // would describe the transformed value.
  typeMode: "output",
  // Skip rules that are functions, which JSON Schema cannot express. The document then accepts more than the
  // API does, never less.
  ignoreActions: ["check", "raw_check", "partial_check", "finite", "transform", "raw_transform", "metadata"],
  overrideRef: ({ referenceId }) => `#/components/schemas/${referenceId}`,
  // Client generators recognize a closed object by `additionalProperties: false`, but the converter writes `{
  // not: {} }` instead of `false`.
  overrideSchema: ({ jsonSchema }) => {
    const { additionalProperties: rest } = jsonSchema;
    const isClosed = Bun.deepEquals(rest, { not: {} });
    return isClosed ? { ...jsonSchema, additionalProperties: false } : undefined;
  },
  // Add the minimum and maximum of a numeric query parameter here. Such a parameter has the type string, and
  // the converter refuses to emit numeric bounds for strings.
  overrideAction: ({ valibotAction: action, jsonSchema }) => {
    if (jsonSchema.type !== "string" || !("requirement" in action)) return undefined;
    if (action.type === "min_value") return { ...jsonSchema, minimum: Number(action.requirement) };
    return action.type === "max_value" ? { ...jsonSchema, maximum: Number(action.requirement) } : undefined;
  },
};

export interface Converted {
  /**
   * The named schemas. They go into the document's `components.schemas`, which is the target of every `$ref`.
   */
  readonly components: Readonly<Record<string, JsonSchema>>;
  readonly of: (schema: v.GenericSchema) => JsonSchema;
}

/**
 * Converts all schemas with one call to `toJsonSchema`. Every call converts all named schemas again, which
 * blocks the agent's event loop.
 */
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

/** Returns the fields of a closed object as query parameters. */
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
