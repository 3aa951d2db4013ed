/** All endpoints, and the table of routes that the server takes. Routing between nodes is the node's own business. */
import { ProblemError } from "../../model/problem.ts";
import { accessEndpoints } from "./access-endpoints.ts";
import { containerEndpoints } from "./container-endpoints.ts";
import { deploymentEndpoints } from "./deployment-endpoints.ts";
import type { ApiParts, Endpoint } from "./endpoint.ts";
import { fleetEndpoints } from "./fleet-endpoints.ts";
import { meteredRoutes, type Routes } from "./request-meter.ts";
import { answering, type WhoCalls } from "./requests.ts";
import { networkEndpoints } from "./network-endpoints.ts";
import { storageEndpoints } from "./storage-endpoints.ts";

export const endpoints = [
  ...fleetEndpoints,
  ...accessEndpoints,
  ...networkEndpoints,
  ...storageEndpoints,
  ...deploymentEndpoints,
  ...containerEndpoints,
] as const;

/** The paths as Bun.serve takes them. */
export function createRoutes(
  served: readonly Endpoint[],
  parts: Omit<ApiParts, "endpoints">,
  whoCalls: WhoCalls,
): Routes {
  const routes: Record<string, Routes[string]> = {};
  for (const one of served) {
    const serve = answering((request, server) => {
      refuseBrowser(request);
      return one.serve({ ...parts, endpoints: served, caller: whoCalls(request) }, request, server);
    });
    routes[one.path] = { ...routes[one.path], [one.method]: serve };
  }
  return meteredRoutes(parts.meter, routes);
}

/** A page that a user of this machine has open must not reach the agent: browsers name the page's origin. */
function refuseBrowser(request: Request): void {
  if (request.headers.get("origin") === null) return;
  throw new ProblemError({ code: "invalid-request", message: "requests from web pages are refused" });
}
