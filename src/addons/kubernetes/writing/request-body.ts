/** Reads a request body in JSON, YAML or protobuf, within limits. Errors never quote the body. */
import * as v from "valibot";
import { readAtMost } from "../../../client/bounded-input.ts";
import { parseYamlValue } from "../../../kubernetes/files/yaml.ts";
import { decodeProtobuf } from "../../../kubernetes/schema/protobuf.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { StatusError } from "../status-error.ts";

export const bodyLimits = { bytes: 3 * 1024 * 1024, depth: 64, values: 100_000 };

export function mediaTypeOf({ headers }: Request): string {
  return headers.get("content-type")?.split(";")[0]?.trim().toLowerCase() || "application/json";
}

/** Returns undefined for an empty body. */
export async function readBody(request: Request): Promise<unknown> {
  if (request.body === null) return undefined;
  const bytes = await readAtMost(request.body, bodyLimits.bytes, request.signal);
  if (bytes === undefined) throw tooLarge(`${bodyLimits.bytes} bytes`);
  if (bytes.length === 0) return undefined;
  const value = decode(bytes, mediaTypeOf(request));
  checkSize(value);
  return value;
}

function decode(bytes: Buffer, type: string): unknown {
  const format = /^application\/(?:[\w-]+\+|vnd\.kubernetes\.)?(json|yaml|protobuf)$/.exec(type)?.[1];
  if (format === undefined)
    throw new StatusError("UnsupportedMediaType", `cannot read ${type}; send JSON, YAML or protobuf`);
  try {
    return format === "protobuf" ? decodeProtobuf(bytes) : JSON.parse(bytes.toString());
  } catch (error) {
    // kubectl and Helm send JSON under YAML's media type, so the slower parser is seldom needed.
    if (format === "yaml") return decodeYaml(bytes);
    throw new StatusError(
      "BadRequest",
      format === "json" ? "the body is not valid JSON" : errorMessage(error),
    );
  }
}

function decodeYaml(bytes: Buffer): unknown {
  const parsed = parseYamlValue(bytes);
  if (parsed.ok) return parsed.value;
  throw new StatusError("BadRequest", `the body is not valid YAML: ${parsed.error}`);
}

function checkSize(body: unknown): void {
  let count = 0;
  const visit = (value: unknown, depth: number): void => {
    if (++count > bodyLimits.values) throw tooLarge(`${bodyLimits.values} values`);
    if (depth > bodyLimits.depth) throw tooLarge(`${bodyLimits.depth} levels of nesting`);
    if (typeof value === "object" && value !== null)
      for (const child of Object.values(value)) visit(child, depth + 1);
  };
  visit(body, 0);
}

function tooLarge(limit: string): StatusError {
  return new StatusError("RequestEntityTooLarge", `the body exceeds ${limit}`);
}

export function parseAs<Schema extends v.GenericSchema>(
  schema: Schema,
  value: unknown,
): v.InferOutput<Schema> {
  const result = v.safeParse(schema, value, { abortEarly: true });
  if (result.success) return result.output;
  const [issue] = result.issues;
  throw new StatusError(
    "BadRequest",
    `${v.getDotPath(issue) ?? "the body"}: expected ${issue.expected ?? issue.type}`,
  );
}
