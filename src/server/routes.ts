/**
 * The list of all endpoints, and the route table for the HTTP server. Handlers call only the local node's API
 * (`NodeApi`), which forwards requests to other nodes where necessary.
 */
import type { Route, RouteTable } from "../api/routes.ts";
import { lockEndpoints } from "./endpoints/lock-endpoints.ts";
import { editorHeader, limitedToEditor, type Caller } from "../model/permissions/caller.ts";
import { formatCaller } from "../model/permissions/access.ts";
import { tokenHeader } from "../model/permissions/token.ts";
import { ProblemError, type Problem } from "../model/problems/problem.ts";
import { accessEndpoints } from "./endpoints/access-endpoints.ts";
import { configEndpoints } from "./endpoints/config-endpoints.ts";
import { containerEndpoints } from "./endpoints/container-endpoints.ts";
import { deploymentEndpoints } from "./endpoints/deployment-endpoints.ts";
import type { ApiParts, Endpoint, Findings } from "./http/endpoint.ts";
import { fleetEndpoints } from "./endpoints/fleet-endpoints.ts";
import { problemOf } from "./http/problem-status.ts";
import { meteredRoutes, type Routes } from "./http/request-meter.ts";
import { withErrorResponses, asHeader, type Authenticator } from "./http/requests.ts";
import { networkEndpoints } from "./endpoints/network-endpoints.ts";
import { storageEndpoints } from "./endpoints/storage-endpoints.ts";
import { noObserver } from "./http/request-observer.ts";
import { watchEndpoints } from "./endpoints/watch-endpoints.ts";
import { snapshotEndpoints } from "./endpoints/snapshot-endpoints.ts";
import { moveEndpoints } from "./endpoints/move-endpoints.ts";
import { programEndpoints } from "./endpoints/program-endpoints.ts";
import { storeEndpoints } from "./endpoints/store-endpoints.ts";
import { documentEndpoints } from "./endpoints/document-endpoints.ts";
import { withStaleHeader } from "./http/stale-reads.ts";
import { auditEntryOf } from "./users/audit-entries.ts";

export const endpoints = [
  ...fleetEndpoints,
  ...programEndpoints,
  ...accessEndpoints,
  ...networkEndpoints,
  ...storageEndpoints,
  ...moveEndpoints,
  ...snapshotEndpoints,
  ...storeEndpoints,
  ...lockEndpoints,
  ...configEndpoints,
  ...documentEndpoints,
  ...deploymentEndpoints,
  ...containerEndpoints,
  ...watchEndpoints,
] as const;

type Served = { readonly [One in (typeof endpoints)[number] as `${One["method"]} ${One["path"]}`]: One };

type RequestOf<Kind, Value> = Kind extends "nothing"
  ? object
  : Kind extends "archive" | "content"
    ? Value
    : { readonly [Place in Kind & string]: Value };

/**
 * Removes `readonly`, because schemas infer mutable arrays while `RouteTable` declares readonly ones. JSON
 * has no such difference.
 */
type Mutable<T> = { -readonly [Key in keyof T]: Mutable<T[Key]> };
type Accepts<Parsed, Sent> = [Sent] extends [Parsed] ? true : [Mutable<Sent>] extends [Parsed] ? true : false;

type Matches<One, Declared extends RouteTable[Route]> =
  One extends Endpoint<infer _M, infer _P, infer Kind, infer Value, infer Result>
    ? [Accepts<RequestOf<Kind, Value>, Declared["request"]>, RequestOf<Kind, Value>, Result] extends [
        true,
        Declared["request"],
        Declared["response"],
      ]
      ? true
      : false
    : false;

/**
 * The routes that are missing from either the endpoints or `RouteTable`, or whose request or response types
 * differ between the two.
 */
type Mismatched =
  | Exclude<keyof Served, Route>
  | { [R in Route]: Matches<Served[R], RouteTable[R]> extends true ? never : R }[Route];

/** Fails to compile, and names the route, when an endpoint and `api/routes.ts` disagree. */
export type CheckedRoutes<None extends never = Mismatched> = None;

/** Returns the route table in the form that Bun.serve accepts. */
export function createRoutes(
  served: readonly Endpoint[],
  parts: Omit<ApiParts, "endpoints">,
  authenticate: Authenticator,
  observerOf = noObserver,
): Routes {
  const routes: Record<string, Routes[string]> = {};
  for (const one of served) {
    const serve = withErrorResponses(async (request, server) => {
      refuseBrowser(request);
      const caller = authenticate(request);
      const own = observerOf(one, request, caller);
      const findings: Findings = {};
      const ended = (problem?: Problem): void => {
        const call = { endpoint: one, request, caller, ...findings };
        const entry = auditEntryOf(call, problem, parts.api.keyedHash);
        if (entry !== undefined) parts.api.audit.record(entry);
        own.ended(problem, entry);
      };
      try {
        rejectUnauthorizedImpersonation(caller, request);
        const limited = limitedToEditor(caller, request.headers.get(editorHeader));
        const context = {
          ...parts,
          endpoints: served,
          caller: limited,
          witness: { ...own, ended },
          findings,
        };
        const response = await one.serve(context, request, server);
        // `response` is undefined if the request was upgraded to a WebSocket session, which notifies the
        // observer itself.
        if (response !== undefined) ended();
        return response;
      } catch (error) {
        ended(problemOf(error));
        throw error;
      }
    });
    const marked = withStaleHeader(`${one.method} ${one.path}`, parts.api, serve);
    routes[one.path] = { ...routes[one.path], [one.method]: marked };
  }
  return meteredRoutes(parts.meter, routes);
}

/**
 * Rejects an impersonation header from a caller that may not use it. If the header were ignored, the request
 * would run with the caller's own permissions, which may be wider than the sender intends.
 */
function rejectUnauthorizedImpersonation(caller: Caller, { headers }: Request): void {
  const header = [asHeader, tokenHeader].find((one) => headers.has(one));
  if (header === undefined || caller.through !== undefined) return;
  throw new ProblemError({
    code: "forbidden",
    message: `only a program with api: fleet may send the header ${header}; ${formatCaller(caller)}`,
    next: "remove the header",
  });
}

/**
 * Rejects browser requests, which carry an Origin header. A web page that is open on this machine must not
 * reach the agent.
 */
function refuseBrowser(request: Request): void {
  if (request.headers.get("origin") === null) return;
  throw new ProblemError({
    code: "invalid-request",
    message: "requests from web pages (with an Origin header) are refused",
  });
}
