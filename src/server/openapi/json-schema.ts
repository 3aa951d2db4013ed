/**
 * Converts valibot schemas to JSON Schema 2020-12, as used by OpenAPI 3.1. Uses valibot's official converter,
 * which covers the schema types that a new field may use and throws on any other, so tests catch an
 * unsupported type.
 */
import { toJsonSchema, type ConversionConfig, type JsonSchema as Keywords } from "@valibot/to-json-schema";
import * as v from "valibot";
import { defined } from "../../model/assert.ts";

export type JsonSchema = boolean | Keywords;

const config: ConversionConfig = {
  target: "draft-2020-12",
  // Describe the last schema of a pipe, because the first one in `closedObject` only checks that the value is
  // an object. A pipe must therefore have no schema after a transformation, or the document would describe
  // the transformed value.
  typeMode: "output",
  // Skip rules that are functions, which JSON Schema cannot express. The document then accepts more than the
  // API does, never less.
  ignoreActions: ["check", "raw_check", "partial_check", "finite", "transform", "raw_transform", "metadata"],
  overrideRef: ({ referenceId }) => `#/components/schemas/${referenceId}`,
  // Client generators recognize a closed object by `false`, but the converter writes `{ not: {} }`.
  overrideSchema: ({ jsonSchema }) => {
    const { additionalProperties: rest } = jsonSchema;
    const isClosed = Bun.deepEquals(rest, { not: {} });
    return isClosed ? { ...jsonSchema, additionalProperties: false } : undefined;
  },
  // A number in a query is a string, and the converter refuses to emit numeric bounds for strings.
  overrideAction: ({ valibotAction: action, jsonSchema }) => {
    if (jsonSchema.type !== "string" || !("requirement" in action)) return undefined;
    if (action.type === "min_value") return { ...jsonSchema, minimum: Number(action.requirement) };
    return action.type === "max_value" ? { ...jsonSchema, maximum: Number(action.requirement) } : undefined;
  },
};

export interface Converted {
  /** The named schemas, for `components.schemas`, where the references point. */
  readonly components: Readonly<Record<string, JsonSchema>>;
  readonly of: (schema: v.GenericSchema) => JsonSchema;
}

/**
 * Converts all schemas in one call, because each call converts the named schemas again and blocks the agent
 * meanwhile.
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
