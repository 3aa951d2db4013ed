/** Validates manifests against the JSON Schema, as an editor does. */
import { Ajv } from "ajv";
import { parseAllDocuments } from "yaml";
import { manifestJsonSchema } from "../json-schema.ts";

const validate = new Ajv({ allErrors: true, strictTypes: false, strictNumbers: false }).compile(
  manifestJsonSchema(),
);

/** Returns the errors of all documents in the YAML text. */
export function schemaErrors(text: string): readonly string[] {
  return [...parseAllDocuments(text)].flatMap((document) =>
    validate(document.toJS())
      ? []
      : (validate.errors ?? []).map(
          ({ instancePath, message, params }) => `${instancePath} ${message} ${JSON.stringify(params)}`,
        ),
  );
}
