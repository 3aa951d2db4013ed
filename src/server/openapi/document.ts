/** Generates the OpenAPI 3.1 document from the endpoint table and its validation schemas. */
import type { GenericSchema } from "valibot";
import { manualCommand } from "../../model/problems/advice-text.ts";
import { leastRole, type Need } from "../../model/permissions/caller.ts";
import { responses } from "../responses/response-schemas.ts";
import { convertAll, fieldsOf, type Converted, type JsonSchema } from "./json-schema.ts";
import type { ResponseDoc, Endpoint, HeaderDoc } from "../http/endpoint.ts";
import { templateSchema } from "../requests/template-body.ts";
import { specSchema } from "../requests/spec-body.ts";

/** Schemas that appear once in the document and are referenced elsewhere. */
const named = {
  DeploymentSpec: specSchema,
  ReplicaTemplate: templateSchema,
  Problem: responses.problem,
  Advice: responses.advice,
  Deployment: responses.deployment,
  Write: responses.write,
};

export interface ApiDocument {
  readonly openapi: string;
  readonly info: { readonly title: string; readonly version: string; readonly description: string };
  readonly paths: Readonly<Record<string, Readonly<Record<string, Operation>>>>;
  /**
   * Alternative security requirements. The empty requirement stands for the Unix socket, which needs no
   * token.
   */
  readonly security: readonly Readonly<Record<string, readonly string[]>>[];
  readonly components: {
    readonly schemas: Readonly<Record<string, JsonSchema>>;
    readonly securitySchemes: Readonly<Record<string, object>>;
  };
}

export interface Operation {
  readonly summary: string;
  readonly operationId: string;
  readonly description: string;
  readonly "x-needs": Need;
  readonly parameters?: readonly Parameter[];
  readonly requestBody?: { readonly required: true; readonly content: Content };
  readonly responses: Readonly<Record<string, { readonly description: string; readonly content?: Content }>>;
}

interface Parameter {
  readonly name: string;
  readonly in: "path" | "query" | "header";
  readonly required: boolean;
  readonly description?: string;
  readonly schema: JsonSchema;
}

type Content = Readonly<Record<string, { readonly schema?: JsonSchema }>>;

export function openApiDocument(endpoints: readonly Endpoint[], version: string): ApiDocument {
  const bodies = endpoints.flatMap(({ takes }) => (typeof takes.body === "object" ? [takes.body] : []));
  const schemas = convertAll([...bodies, ...Object.values(responses)], named);
  const paths: Record<string, Record<string, Operation>> = {};
  for (const endpoint of endpoints) {
    const written = endpoint.path.replace(/:(\w+)/g, "{$1}");
    paths[written] = { ...paths[written], [endpoint.method.toLowerCase()]: operation(endpoint, schemas) };
  }
  return {
    openapi: "3.1.0",
    info: {
      title: "Muster",
      version,
      description: `Every node serves this API on its Unix socket, and any node can handle any request. Run ${manualCommand("reference/api")} for details.`,
    },
    paths,
    security: [{}, { token: [] }],
    components: {
      schemas: schemas.components,
      securitySchemes: {
        token: {
          type: "http",
          scheme: "bearer",
          description: "Required over TCP, but not on the Unix socket.",
        },
      },
    },
  };
}

function operation(
  { method, path, needs, summary, takes, headers = [], response }: Endpoint,
  schemas: Converted,
): Operation {
  const parameters: readonly Parameter[] = [
    ...[...path.matchAll(/:(\w+)/g)].map(([, name = ""]): Parameter => ({
      name,
      in: "path",
      required: true,
      schema: { type: "string" },
    })),
    ...(takes.query === undefined ? [] : fieldsOf(takes.query)).map((field): Parameter => ({
      ...field,
      in: "query",
    })),
    ...headers.map(headerParameter),
  ];
  return {
    summary,
    description: `Requires at least the role ${leastRole[needs]}.`,
    "x-needs": needs,
    operationId: [method.toLowerCase(), ...path.split(/[/:]+/).filter((part) => part !== "")].join("-"),
    ...(parameters.length === 0 ? {} : { parameters }),
    ...(takes.body === undefined
      ? {}
      : { requestBody: { required: true, content: bodyContent(takes.body, schemas) } }),
    responses: {
      ...success(response.doc, schemas),
      default: {
        description:
          "The error, its location, and a suggested next step. Nothing was changed, unless `isOutcomeUnknown` is set.",
        content: { "application/json": { schema: schemas.of(responses.problem) } },
      },
    },
  };
}

function headerParameter({ name, description }: HeaderDoc): Parameter {
  return { name, in: "header", required: false, description, schema: { type: "string" } };
}

function bodyContent(body: GenericSchema | string, schemas: Converted): Content {
  return typeof body === "string" ? { [body]: {} } : { "application/json": { schema: schemas.of(body) } };
}

function success(response: ResponseDoc, schemas: Converted): Operation["responses"] {
  switch (response.kind) {
    case "json":
      return {
        [response.status]: {
          description: "Done.",
          content: { "application/json": { schema: schemas.of(responses[response.schema]) } },
        },
      };
    case "lines":
      return {
        200: {
          description:
            'One JSON value of this schema per line. If the stream fails, the last line is {"problem"}.',
          content: { "application/x-ndjson": { schema: schemas.of(responses[response.schema]) } },
        },
      };
    case "events":
      return {
        200: {
          description:
            "Server-sent events whose data has this schema. If the stream fails, the last event is named problem.",
          content: { "text/event-stream": { schema: schemas.of(responses[response.schema]) } },
        },
      };
    case "text":
    case "bytes":
      return { 200: { description: "Done.", content: { [response.type]: {} } } };
    case "websocket":
      return { 101: { description: `A WebSocket. ${manualCommand("reference/api")} describes its frames.` } };
  }
}
