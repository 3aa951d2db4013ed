/**
 * The definition of an API endpoint: its summary, request schema, handler and response. The server, the
 * OpenAPI document and the client's types are all derived from these definitions.
 */
import type { BunRequest } from "bun";
import type { GenericSchema, InferOutput } from "valibot";
import type { DeploymentKey } from "../../api/deployments.ts";
import type { Caller, Need } from "../../model/permissions/caller.ts";
import { givenUpProblem, ProblemError } from "../../model/problems/problem.ts";
import type { NodeApi } from "../../node/node-api.ts";
import type { Checked } from "../../wire/schemas/template.ts";
import type { responses } from "../responses/response-schemas.ts";
import { checked, type BodyRules } from "../requests/request-schemas.ts";
import type { ExecSocket } from "./exec-socket.ts";
import type { RequestMeter } from "./request-meter.ts";
import {
  abortWith,
  isClientGone,
  jsonOfBody,
  keyOf,
  namespaceOf,
  queryOf,
  assertNoQuery,
  upgraded,
  type ApiServer,
} from "./requests.ts";
import { apiFor } from "../permissions/restricted-api.ts";
import { unmaskedBody } from "../permissions/masks.ts";
import { authorize } from "../permissions/programs.ts";
import { redacted } from "../permissions/redact.ts";
import { bytesResponse, eventsResponse, linesResponse } from "./streams.ts";
import type { RequestObserver } from "./request-observer.ts";
import { withMinorityCheck } from "./minority-writes.ts";
import { markStale } from "./stale-reads.ts";

type Method = "GET" | "POST" | "PUT" | "DELETE";

/** Describes a request's query and body, and how to read both. */
export interface RequestInput<Kind extends string, Given> {
  readonly kind: Kind;
  readonly query?: GenericSchema;
  /** The schema of a JSON body, or the media type of a non-JSON body. */
  readonly body?: GenericSchema | string;
  /**
   * Reads and validates the input. `withdrawn` aborts when the caller's access is revoked, which cancels an
   * upload that is still in progress. `seal` decrypts a deployer's masks.
   */
  read(request: Request, withdrawn?: AbortSignal, seal?: NodeApi["seal"]): Promise<Given> | Given;
}

/** A request without input. Any query parameter is rejected. */
export const noInput: RequestInput<"nothing", undefined> = {
  kind: "nothing",
  read(request) {
    assertNoQuery(request);
    return undefined;
  },
};

export function query<T>(schema: Checked<T>): RequestInput<"query", T> {
  return { kind: "query", query: schema, read: (request) => checked(schema, queryOf(request), "query") };
}

export function body<T>(schema: Checked<T>, rules?: BodyRules): RequestInput<"body", T> {
  return {
    kind: "body",
    body: schema,
    read: (request, _, seal) =>
      jsonOfBody(request, schema, rules, seal && ((json) => unmaskedBody(seal, json, schema))),
  };
}

const archiveType = "application/x-tar";

/** The input of a request that has a query, and a tar archive of any length as its body. */
export function archive<T>(
  schema: Checked<T>,
): RequestInput<"archive", { readonly query: T; readonly archive: ReadableStream<Uint8Array> }> {
  return {
    kind: "archive",
    query: schema,
    body: archiveType,
    read(request, signal) {
      const given = checked(schema, queryOf(request), "query");
      if (request.body === null)
        throw new ProblemError({ code: "invalid-request", message: "the body must be a tar archive" });
      const bytes =
        signal === undefined
          ? request.body
          : request.body.pipeThrough(new TransformStream<Uint8Array, Uint8Array>(), { signal });
      return { query: given, archive: bytes };
    },
  };
}

/**
 * The name of a response schema. Endpoints refer to schemas by name, because only the OpenAPI document needs
 * the schemas themselves.
 */
export type ResponseName = keyof typeof responses;
type ResponseOf<Name extends ResponseName> = InferOutput<(typeof responses)[Name]>;

export type ResponseDoc =
  | { readonly kind: "json"; readonly status: 200 | 201; readonly schema: ResponseName }
  /** A stream of values. The schema describes one value. */
  | { readonly kind: "lines" | "events"; readonly schema: ResponseName }
  | { readonly kind: "text" | "bytes"; readonly type: string }
  | { readonly kind: "websocket" };

interface Connection {
  readonly request: Request;
  readonly server: ApiServer;
  readonly abort: AbortController;
  readonly witness: RequestObserver;
  /** Removes the parts of a value that the caller may not read. */
  readonly redact: <T>(value: T) => T;
}

export interface Responder<Result> {
  readonly doc: ResponseDoc;
  respond(result: Result, connection: Connection): Promise<Response | undefined> | Response;
}

export function json<Name extends ResponseName>(
  schema: Name,
  {
    status = 200,
    headers,
  }: {
    readonly status?: 200 | 201;
    readonly headers?: (result: ResponseOf<Name>) => Readonly<Record<string, string>>;
  } = {},
): Responder<ResponseOf<Name>> {
  return {
    doc: { kind: "json", status, schema },
    respond(result, { redact }) {
      const shown = redact(result);
      return Response.json(shown, { status, headers: headers?.(shown) ?? {} });
    },
  };
}

interface StreamOptions<Item> {
  /** Selects the items that are sent without redaction. */
  readonly isVerbatim?: (item: Item) => boolean;
  /** Adds fields that must be derived from the redacted item. */
  readonly afterRedaction?: (item: Item) => Item;
}

/** Returns a responder that streams one JSON value per line. */
export function lines<Name extends ResponseName>(
  schema: Name,
  options: StreamOptions<ResponseOf<Name>> = {},
): Responder<AsyncIterable<ResponseOf<Name>>> {
  return {
    doc: { kind: "lines", schema },
    respond: (items, { abort, redact }) => linesResponse(redactedItems(items, redact, options), abort),
  };
}

async function* redactedItems<T>(
  items: AsyncIterable<T>,
  redact: Connection["redact"],
  { isVerbatim, afterRedaction = (item) => item }: StreamOptions<T>,
): AsyncGenerator<T> {
  try {
    for await (const item of items) yield isVerbatim?.(item) === true ? item : afterRedaction(redact(item));
  } catch (error) {
    throw redactedError(error, redact);
  }
}

function redactedError(error: unknown, redact: Connection["redact"]): unknown {
  return error instanceof ProblemError
    ? new ProblemError(redact(error.problem), { cause: error.cause })
    : error;
}

/**
 * A server-sent event stream. `id` returns the event id, which a reconnecting client sends as Last-Event-ID.
 */
export function events<Name extends ResponseName>(
  schema: Name,
  id: (event: ResponseOf<Name>) => string,
  options: StreamOptions<ResponseOf<Name>>,
): Responder<AsyncIterable<ResponseOf<Name>>> {
  return {
    doc: { kind: "events", schema },
    respond: (items, { abort, redact }) => eventsResponse(redactedItems(items, redact, options), abort, id),
  };
}

export const archiveResponse: Responder<AsyncIterable<Uint8Array>> = {
  doc: { kind: "bytes", type: archiveType },
  respond: (pieces, { abort }) => bytesResponse(pieces, abort, archiveType),
};

/** Returns a responder for text. `type` is the media type, including parameters such as the charset. */
export function text(type: string): Responder<string> {
  return {
    doc: { kind: "text", type: type.replace(/;.*/, "") },
    respond: (result) => new Response(result, { headers: { "content-type": type } }),
  };
}

export const session: Responder<ExecSocket> = {
  doc: { kind: "websocket" },
  respond(socket, { request, server, witness }) {
    void socket.started.then((problem) => witness.ended(problem));
    if (witness.withdrawn !== undefined) socket.closeOnAbort(witness.withdrawn);
    return upgraded(server, request, socket);
  },
};

/** The dependencies shared by all endpoints. */
export interface ApiParts {
  readonly api: NodeApi;
  readonly meter: RequestMeter;
  readonly endpoints: readonly Endpoint[];
}

/** The facts that the audit log needs about a request. A failed request may lack each. */
export interface Findings {
  given?: unknown;
  result?: unknown;
  change?: string;
}

interface CallParts extends ApiParts {
  readonly caller: Caller;
  readonly witness: RequestObserver;
  readonly findings: Findings;
}

interface Call<Given> extends CallParts {
  readonly given: Given;
  /** Describes the change for the audit log. */
  readonly describe: (change: string) => void;
  readonly headers: Headers;
  /** The path parameters, not yet validated. */
  readonly params: Readonly<Record<string, string>>;
  /** The namespace that the path names. */
  readonly namespace: string;
  /** The deployment that the path names. */
  readonly key: DeploymentKey;
  /** Aborts when the client of a streaming response disconnects. */
  readonly signal: AbortSignal;
  /** Returns whether the client has abandoned the request. Used by writes that queue behind other writes. */
  readonly isGivenUp: () => Promise<boolean>;
  /** Marks the response to a read as possibly stale. */
  readonly onStale: () => void;
}

interface Description<M extends Method, Path extends string, Kind extends string, Given, Result> {
  readonly method: M;
  readonly path: Path;
  /**
   * The required permission. Callers with a lower role are rejected, as are callers without access to the
   * namespace in the path.
   */
  readonly needs: Need;
  /** A one-line summary for the OpenAPI document. */
  readonly summary: string;
  readonly takes: RequestInput<Kind, Given>;
  readonly headers?: readonly HeaderDoc[];
  readonly response: Responder<Result>;
}

export interface HeaderDoc {
  readonly name: string;
  readonly description: string;
}

export interface Endpoint<
  M extends Method = Method,
  Path extends string = string,
  Kind extends string = string,
  Given = unknown,
  Result = unknown,
> extends Description<M, Path, Kind, Given, Result> {
  serve(parts: CallParts, request: BunRequest<string>, server: ApiServer): Promise<Response | undefined>;
}

export function endpoint<
  const M extends Method,
  const Path extends string,
  Kind extends string,
  Given,
  Result,
>({
  handle,
  changesNoSpec = () => false,
  ...description
}: Description<M, Path, Kind, Given, Result> & {
  readonly handle: (call: Call<Given>) => Promise<Result> | Result;
  /** Selects the requests that a minority accepts although it refuses the route (minority-writes.ts). */
  readonly changesNoSpec?: (call: Call<Given>) => Promise<boolean> | boolean;
}): Endpoint<M, Path, Kind, Given, Result> {
  const { takes, response } = description;
  const isStreaming = ["lines", "events", "bytes"].includes(response.doc.kind);
  const route = `${description.method} ${description.path}`;
  const isLong = takes.kind === "archive" || isStreaming;
  return {
    ...description,
    async serve(parts, request, server) {
      const caller = authorize(parts.caller, description, request.params, parts.api);
      const { withdrawn } = parts.witness;
      const given = await takes.read(
        request,
        withdrawn,
        caller.role === "deployer" ? parts.api.seal : undefined,
      );
      // Check again, because access may have been revoked while the body was arriving.
      withdrawn?.throwIfAborted();
      const abort = isLong ? abortWith(request, server) : new AbortController();
      if (isStreaming && withdrawn !== undefined) {
        const end = (): void => abort.abort(withdrawn.reason);
        withdrawn.addEventListener("abort", end, { signal: abort.signal });
      }
      parts.findings.given = given;
      parts.witness.read(abort.signal);
      if (description.method !== "GET" && (await isClientGone(request)))
        throw new ProblemError(givenUpProblem);
      const call = {
        ...parts,
        caller,
        api: apiFor(parts.api, caller),
        given,
        headers: request.headers,
        params: request.params,
        get namespace() {
          return namespaceOf(request);
        },
        get key() {
          return keyOf(request);
        },
        signal: abort.signal,
        describe: (change: string) => void (parts.findings.change = change),
        onStale: () => markStale(request),
        isGivenUp: () => isClientGone(request),
      };
      const redact = <T>(value: T): T => redacted(caller, value, request.params["namespace"], parts.api);
      // An endpoint that needs the `reveal` permission returns stored content exactly, so its response is not
      // redacted.
      const redactResponse = description.needs === "reveal" ? <T>(value: T): T => value : redact;
      try {
        const connection = { request, server, abort, witness: parts.witness, redact: redactResponse };
        const { params, isGivenUp } = call;
        const write = { route, fleet: parts.api.fleet, caller, params, isGivenUp };
        const result = await withMinorityCheck(
          { ...write, changesNoSpec: () => changesNoSpec(call) },
          (mustStop) => handle(Object.assign(call, { isGivenUp: mustStop })),
        );
        parts.findings.result = result;
        return await response.respond(result, connection);
      } catch (error) {
        abort.abort();
        withdrawn?.throwIfAborted();
        throw redactedError(error, redact);
      }
    },
  };
}
