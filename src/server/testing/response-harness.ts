/** Validates the API's responses against its own OpenAPI document. */
import { Ajv2020, type ValidateFunction } from "ajv/dist/2020.js";
import type { ApiDocument, Operation } from "../openapi/document.ts";

type Compile = (schema: unknown) => ValidateFunction;
const compilers = new WeakMap<ApiDocument, Compile>();

/**
 * Returns a function that compiles schemas of the document. Ajv runs in strict mode, so it throws for a
 * keyword that JSON Schema does not define.
 */
function compilerFor(document: ApiDocument): Compile {
  const ajv = new Ajv2020({ allErrors: true, strictTypes: false });
  // Ajv registers each component under its bare name, so strip the path prefix from every `$ref`.
  const textOf = (schema: unknown): string => JSON.stringify(schema).replaceAll("#/components/schemas/", "");
  for (const [name, schema] of Object.entries(document.components.schemas))
    ajv.addSchema(JSON.parse(textOf(schema)), name);
  const compiled = new Map<string, ValidateFunction>();
  return (schema) => compiled.getOrInsertComputed(textOf(schema), (text) => ajv.compile(JSON.parse(text)));
}

/** Returns one message for each place where `value` violates `schema`. */
export function schemaErrors(schema: unknown, value: unknown, document: ApiDocument): string[] {
  const validate = compilers.getOrInsertComputed(document, compilerFor)(schema);
  validate(value);
  return (validate.errors ?? []).map(
    ({ instancePath, message, params }) => `$${instancePath}: ${message} ${JSON.stringify(params)}`,
  );
}

/** Returns the OpenAPI operation that matches a request. */
export function operationOf(document: ApiDocument, method: string, path: string): Operation | undefined {
  // Match paths with fewer parameters first, as the server does.
  const patterns = Object.keys(document.paths).toSorted((a, b) => a.split("{").length - b.split("{").length);
  const found = patterns.find((pattern) =>
    new RegExp(`^${pattern.replace(/\{\w+\}/g, "[^/]+")}$`).test(path),
  );
  return found === undefined ? undefined : document.paths[found]?.[method.toLowerCase()];
}

/** Validates every JSON response against the document, without consuming its body. */
export class ResponseValidator {
  readonly #document: ApiDocument;
  readonly faults: string[] = [];
  /** The operations whose responses were validated, as `operationId status`. */
  readonly seen = new Set<string>();

  constructor(document: ApiDocument) {
    this.#document = document;
  }

  async validate(method: string, url: string, response: Response): Promise<void> {
    const { pathname } = new URL(url);
    const operation = operationOf(this.#document, method, pathname);
    const type = response.headers.get("content-type") ?? "";
    if (operation === undefined || !type.startsWith("application/json")) return;
    const documented = operation.responses[response.status] ?? operation.responses["default"];
    const schema = documented?.content?.["application/json"]?.schema ?? true;
    const value: unknown = JSON.parse(await response.clone().text());
    this.seen.add(`${operation.operationId} ${response.status}`);
    this.faults.push(
      ...schemaErrors(schema, value, this.#document).map(
        (fault) => `${method} ${pathname} ${response.status}: ${fault}`,
      ),
    );
  }

  /**
   * Wraps the global `fetch` to validate every response. Returns a function that restores the original
   * `fetch`.
   */
  install(): () => void {
    const plain = globalThis.fetch;
    const validatingFetch = async (...given: Parameters<typeof fetch>): Promise<Response> => {
      const response = await plain(...given);
      const [input, init] = given;
      await this.validate(
        init?.method ?? "GET",
        input instanceof Request ? input.url : String(input),
        response,
      );
      return response;
    };
    globalThis.fetch = Object.assign(validatingFetch, { preconnect: plain.preconnect });
    return () => void (globalThis.fetch = plain);
  }
}
