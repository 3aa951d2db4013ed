/** Shared code for API handlers: error handling, and reading a request's path, query and body. */
import type { BunRequest, Server } from "bun";
import { setImmediate as nextTurn } from "node:timers/promises";
import type * as v from "valibot";
import type { DeploymentKey } from "../../api/deployments.ts";
import type { Caller } from "../../model/permissions/caller.ts";
import { ProblemError, withUnknownOutcome, type Problem } from "../../model/problems/problem.ts";
import {
  bodyBytesMax,
  checked,
  checkedJson,
  nameSchema,
  noQuery,
  type BodyRules,
} from "../requests/request-schemas.ts";
import type { ExecSocket } from "./exec-socket.ts";
import { problemOf, problemResponse } from "./problem-status.ts";

export type ApiServer = Server<ExecSocket>;

/** Idle timeout of a request. Streams disable it. */
const idleTimeoutSeconds = 120;

/** The header that names the user on whose behalf a program with `api: fleet` makes a request. */
export const asHeader = "Muster-As";

/**
 * Authenticates a request, or throws ProblemError. Called for every request, so a permission change takes
 * effect immediately.
 */
export type Authenticator = (request: Request) => Caller;
export type Handle = (request: BunRequest<string>, server: ApiServer) => Promise<Response | undefined>;

/** Wraps a handler so that an exception becomes an error response. */
export function withErrorResponses(handle: Handle): Handle {
  return async (request, server) => {
    try {
      server.timeout(request, idleTimeoutSeconds);
      return await handle(request, server);
    } catch (error) {
      // An unexpected exception can interrupt a write at any step.
      const isInDoubt = request.method !== "GET" && !(error instanceof ProblemError);
      return problemResponse(isInDoubt ? withUnknownOutcome(problemOf(error)) : problemOf(error));
    }
  };
}

export function queryOf(request: Request): unknown {
  const { url } = request;
  const start = url.indexOf("?");
  return start < 0 ? {} : Object.fromEntries(new URLSearchParams(url.slice(start)));
}

/** Throws if the request has any query parameter. */
export function assertNoQuery(request: Request): void {
  checked(noQuery, queryOf(request), "query");
}

/** Reads and validates a JSON body, and rejects any query parameter. */
export async function jsonOfBody<T extends v.GenericSchema>(
  request: Request,
  schema: T,
  rules: BodyRules = {},
  prepare = (json: string): string => json,
): Promise<v.InferOutput<T>> {
  assertNoQuery(request);
  return checkedJson(schema, prepare(await bodyOf(request, rules.bytesMax ?? bodyBytesMax)), rules);
}

async function bodyOf(request: Request, bytesMax: number): Promise<string> {
  const message = `the body is larger than ${bytesMax / 1024} KiB`;
  return (await bytesOfBody(request, bytesMax, { code: "invalid-request", message })).toString();
}

/**
 * Reads the body chunk by chunk, so that a request without Content-Length cannot exhaust the agent's memory.
 */
export async function bytesOfBody(request: Request, bytesMax: number, tooLarge: Problem): Promise<Buffer> {
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of request.body ?? []) {
    bytes += chunk.length;
    if (bytes > bytesMax) throw new ProblemError(tooLarge);
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}

/**
 * Returns whether the client has closed its connection. If the agent was stalled, a request and the client's
 * disconnect may both be waiting, but the HTTP server notices the disconnect only when it next polls its
 * sockets. Waiting two event loop iterations guarantees such a poll.
 */
export async function isClientGone({ signal }: Request): Promise<boolean> {
  await nextTurn();
  await nextTurn();
  return signal.aborted;
}

/** Returns a controller that aborts when the client disconnects, and disables the idle timeout. */
export function abortWith(request: Request, server: ApiServer): AbortController {
  server.timeout(request, 0);
  const abort = new AbortController();
  request.signal.addEventListener("abort", () => abort.abort(), { once: true });
  return abort;
}

export async function upgraded(
  server: ApiServer,
  request: Request,
  data: ExecSocket,
): Promise<Response | undefined> {
  if (server.upgrade(request, { data })) return undefined;
  throw new ProblemError({ code: "invalid-request", message: "this route requires a WebSocket upgrade" });
}

export function namespaceOf(request: BunRequest<string>): string {
  return checked(nameSchema, request.params.namespace, "namespace in the path");
}

export function keyOf(request: BunRequest<string>): DeploymentKey {
  return {
    namespace: namespaceOf(request),
    name: checked(nameSchema, request.params.name, "name in the path"),
  };
}
