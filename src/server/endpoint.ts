/**
 * A route of the API in one place: what it is for, what it takes, what it does and what it answers. The server, the API's
 * document and the types of the client are made of it.
 */
import type { BunRequest } from "bun";
import type { GenericSchema, InferOutput } from "valibot";
import type { DeploymentKey } from "../api/deployments.ts";
import type { Caller, Need } from "../model/rights/caller.ts";
import { givenUpProblem, ProblemError } from "../model/problem.ts";
import type { NodeApi } from "../node/node-api.ts";
import type { Checked } from "../wire/template.ts";
import type { answers } from "./answers.ts";
import { checked, type BodyRules } from "./bodies.ts";
import type { ExecSocket } from "./exec-socket.ts";
import type { RequestMeter } from "./request-meter.ts";
import {
  abortWith,
  isGivenUp,
  jsonOfBody,
  keyOf,
  namespaceOf,
  queryOf,
  refuseQuery,
  upgraded,
  type ApiServer,
} from "./requests.ts";
import { apiFor } from "./rights/api-for.ts";
import { admitted } from "./rights/programs.ts";
import { redacted } from "./rights/redact.ts";
import { bytesResponse, eventsResponse, linesResponse } from "./streams.ts";
import type { Witness } from "./witness.ts";

type Method = "GET" | "POST" | "PUT" | "DELETE";

/** What a request carries besides the path, and how it is read. */
export interface Taken<Kind extends string, Given> {
  readonly kind: Kind;
  readonly query?: GenericSchema;
  /** The schema of a JSON body, or the media type of another. */
  readonly body?: GenericSchema | string;
  /** `withdrawn` breaks what is read after the request has begun. */
  read(request: Request, withdrawn?: AbortSignal): Promise<Given> | Given;
}

/** Not even a query: one that is there is a mistake. */
export const nothing: Taken<"nothing", undefined> = {
  kind: "nothing",
  read(request) {
    refuseQuery(request);
    return undefined;
  },
};

export function query<T>(schema: Checked<T>): Taken<"query", T> {
  return { kind: "query", query: schema, read: (request) => checked(schema, queryOf(request), "query") };
}

export function body<T>(schema: Checked<T>, rules?: BodyRules): Taken<"body", T> {
  return { kind: "body", body: schema, read: (request) => jsonOfBody(request, schema, rules) };
}

export const archiveType = "application/x-tar";

/** A tar archive of any length, and a query. */
export function archive<T>(
  schema: Checked<T>,
): Taken<"archive", { readonly query: T; readonly archive: ReadableStream<Uint8Array> }> {
  return {
    kind: "archive",
    query: schema,
    body: archiveType,
    read(request, signal) {
      const given = checked(schema, queryOf(request), "query");
      if (request.body === null)
        throw new ProblemError({ code: "invalid-request", message: "the body is to be a tar archive" });
      const bytes =
        signal === undefined
          ? request.body
          : request.body.pipeThrough(new TransformStream<Uint8Array, Uint8Array>(), { signal });
      return { query: given, archive: bytes };
    },
  };
}

/** Names of schemas: only the API's document needs them, and loads them when it is asked for. */
export type AnswerName = keyof typeof answers;
type AnswerOf<Name extends AnswerName> = InferOutput<(typeof answers)[Name]>;

export type AnswerDoc =
  | { readonly kind: "json"; readonly status: 200 | 201; readonly schema: AnswerName }
  /** One value after the other; the schema is that of each. */
  | { readonly kind: "lines" | "events"; readonly schema: AnswerName }
  | { readonly kind: "text" | "bytes"; readonly type: string }
  | { readonly kind: "websocket" };

interface Connection {
  readonly request: Request;
  readonly server: ApiServer;
  readonly abort: AbortController;
  readonly witness: Witness;
  /** Returns a value as the caller may read it. */
  readonly redact: <T>(value: T) => T;
}

export interface Answer<Result> {
  readonly doc: AnswerDoc;
  respond(result: Result, connection: Connection): Promise<Response | undefined> | Response;
}

export function json<Name extends AnswerName>(
  schema: Name,
  {
    status = 200,
    headers,
  }: {
    readonly status?: 200 | 201;
    readonly headers?: (result: AnswerOf<Name>) => Readonly<Record<string, string>>;
  } = {},
): Answer<AnswerOf<Name>> {
  return {
    doc: { kind: "json", status, schema },
    respond: (result, { redact }) =>
      Response.json(redact(result), { status, headers: headers?.(result) ?? {} }),
  };
}

/** `isVerbatim` selects the lines that are sent without redaction. */
export function lines<Name extends AnswerName>(
  schema: Name,
  { isVerbatim }: { readonly isVerbatim?: (line: AnswerOf<Name>) => boolean } = {},
): Answer<AsyncIterable<AnswerOf<Name>>> {
  return {
    doc: { kind: "lines", schema },
    respond: (items, { abort, redact }) => linesResponse(redactedItems(items, redact, isVerbatim), abort),
  };
}

async function* redactedItems<T>(
  items: AsyncIterable<T>,
  redact: Connection["redact"],
  isVerbatim?: (item: T) => boolean,
): AsyncGenerator<T> {
  try {
    for await (const item of items) yield isVerbatim?.(item) === true ? item : redact(item);
  } catch (error) {
    throw redactedError(error, redact);
  }
}

function redactedError(error: unknown, redact: Connection["redact"]): unknown {
  return error instanceof ProblemError
    ? new ProblemError(redact(error.problem), { cause: error.cause })
    : error;
}

/** `id` is what a reader who comes back shows in Last-Event-ID. */
export function events<Name extends AnswerName>(
  schema: Name,
  id: (event: AnswerOf<Name>) => string,
): Answer<AsyncIterable<AnswerOf<Name>>> {
  return {
    doc: { kind: "events", schema },
    respond: (items, { abort, redact }) => eventsResponse(redactedItems(items, redact), abort, id),
  };
}

export const archiveAnswer: Answer<AsyncIterable<Uint8Array>> = {
  doc: { kind: "bytes", type: archiveType },
  respond: (pieces, { abort }) => bytesResponse(pieces, abort, archiveType),
};

/** `type` is the media type, with its parameters. */
export function text(type: string): Answer<string> {
  return {
    doc: { kind: "text", type: type.replace(/;.*/, "") },
    respond: (result) => new Response(result, { headers: { "content-type": type } }),
  };
}

export const session: Answer<ExecSocket> = {
  doc: { kind: "websocket" },
  respond(socket, { request, server, witness }) {
    void socket.begun.then((problem) => witness.ended(problem));
    if (witness.withdrawn !== undefined) socket.endWith(witness.withdrawn);
    return upgraded(server, request, socket);
  },
};

/** What all endpoints work with. */
export interface ApiParts {
  readonly api: NodeApi;
  readonly meter: RequestMeter;
  readonly endpoints: readonly Endpoint[];
}

interface Call<Given> extends ApiParts {
  readonly caller: Caller;
  readonly given: Given;
  readonly headers: Headers;
  /** The parts of the path, unchecked. */
  readonly params: Readonly<Record<string, string>>;
  /** The namespace that the path names. */
  readonly namespace: string;
  /** The deployment that the path names. */
  readonly key: DeploymentKey;
  /** Aborts when the reader of an answer that goes on is gone. */
  readonly signal: AbortSignal;
  /** For changes that wait for others before they begin. */
  readonly isGivenUp: () => Promise<boolean>;
}

interface Description<M extends Method, Path extends string, Kind extends string, Given, Result> {
  readonly method: M;
  readonly path: Path;
  /** Callers of a lesser role are refused, and so are those who do not have the namespace that the path names. */
  readonly needs: Need;
  /** One phrase, for the API's document. */
  readonly summary: string;
  readonly takes: Taken<Kind, Given>;
  readonly headers?: readonly HeaderDoc[];
  readonly answer: Answer<Result>;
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
  serve(
    parts: ApiParts & { readonly caller: Caller; readonly witness: Witness },
    request: BunRequest<string>,
    server: ApiServer,
  ): Promise<Response | undefined>;
}

export function endpoint<
  const M extends Method,
  const Path extends string,
  Kind extends string,
  Given,
  Result,
>({
  handle,
  ...description
}: Description<M, Path, Kind, Given, Result> & {
  readonly handle: (call: Call<Given>) => Promise<Result> | Result;
}): Endpoint<M, Path, Kind, Given, Result> {
  const { takes, answer } = description;
  const goesOn = ["lines", "events", "bytes"].includes(answer.doc.kind);
  const isLong = takes.kind === "archive" || goesOn;
  return {
    ...description,
    async serve(parts, request, server) {
      const caller = admitted(parts.caller, description, request.params);
      const { withdrawn } = parts.witness;
      const given = await takes.read(request, withdrawn);
      // A body may take any time to come.
      withdrawn?.throwIfAborted();
      const abort = isLong ? abortWith(request, server) : new AbortController();
      if (goesOn && withdrawn !== undefined) {
        const end = (): void => abort.abort(withdrawn.reason);
        withdrawn.addEventListener("abort", end, { signal: abort.signal });
      }
      parts.witness.read(given, abort.signal);
      if (description.method !== "GET" && (await isGivenUp(request))) throw new ProblemError(givenUpProblem);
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
        isGivenUp: () => isGivenUp(request),
      };
      const redact = <T>(value: T): T => redacted(caller, value, request.params["namespace"]);
      // The purpose of such a request is the stored content, byte for byte.
      const shown = description.needs === "reveal" ? <T>(value: T): T => value : redact;
      try {
        const connection = { request, server, abort, witness: parts.witness, redact: shown };
        return await answer.respond(await handle(call), connection);
      } catch (error) {
        abort.abort();
        withdrawn?.throwIfAborted();
        throw redactedError(error, redact);
      }
    },
  };
}
