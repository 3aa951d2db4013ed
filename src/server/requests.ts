/** What handlers of the API share: running one, and reading what a request carries. */
import type { BunRequest, Server } from "bun";
import { setImmediate as nextTurn } from "node:timers/promises";
import type * as v from "valibot";
import type { DeploymentKey } from "../api/deployments.ts";
import type { Caller } from "../model/rights/caller.ts";
import type { Outcome } from "../model/outcome.ts";
import { ProblemError, type Problem } from "../model/problem.ts";
import { bodyBytesMax, checked, checkedJson, nameSchema, noQuery, type BodyRules } from "./bodies.ts";
import type { ExecSocket } from "./exec-socket.ts";
import { problemOf, problemResponse } from "./problem-status.ts";

export type ApiServer = Server<ExecSocket>;

/** Seconds a request may be quiet; streams lift it for themselves. */
const idleTimeoutSeconds = 120;

/** Names the person for whom a program with `api: fleet` asks. */
export const asHeader = "Muster-As";

/** Says who calls, or throws ProblemError. It is asked at each request, so a change of rights counts at once. */
export type WhoCalls = (request: Request) => Caller;
type Handle = (request: BunRequest<string>, server: ApiServer) => Promise<Response | undefined>;

/** Runs a handler, and answers what it throws. */
export function answering(handle: Handle): Handle {
  return async (request, server) => {
    try {
      server.timeout(request, idleTimeoutSeconds);
      return await handle(request, server);
    } catch (error) {
      return problemResponse(problemOf(error));
    }
  };
}

export function queryOf(request: Request): unknown {
  const { url } = request;
  const start = url.indexOf("?");
  return start < 0 ? {} : Object.fromEntries(new URLSearchParams(url.slice(start)));
}

/** For paths that take no query: one that is there is a mistake. */
export function refuseQuery(request: Request): void {
  checked(noQuery, queryOf(request), "query");
}

/** The body of a request whose path takes no query. */
export async function jsonOfBody<T extends v.GenericSchema>(
  request: Request,
  schema: T,
  rules: BodyRules = {},
): Promise<v.InferOutput<T>> {
  refuseQuery(request);
  return checkedJson(schema, await bodyOf(request, rules.bytesMax ?? bodyBytesMax), rules);
}

async function bodyOf(request: Request, bytesMax: number): Promise<string> {
  const message = `the body is larger than ${bytesMax / 1024} KiB`;
  return (await bytesOfBody(request, bytesMax, { code: "invalid-request", message })).toString();
}

/** Read piece by piece, so that nobody fills the agent's memory by saying nothing of the length. */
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
 * Whether the caller has closed its connection. An agent that stood still finds a request and the end of its connection at once, and the
 * server tells of the end only after another look at its sockets: one lies between any two turns of the event loop.
 */
export async function isGivenUp({ signal }: Request): Promise<boolean> {
  await nextTurn();
  await nextTurn();
  return signal.aborted;
}

/** Aborts when the caller is gone, and lifts the limit on quiet time. */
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
  throw new ProblemError({ code: "invalid-request", message: "this is a WebSocket: ask for the upgrade" });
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

export function valueOf<T>(outcome: Outcome<T, Problem>): T {
  if (outcome.ok) return outcome.value;
  throw new ProblemError(outcome.error);
}
