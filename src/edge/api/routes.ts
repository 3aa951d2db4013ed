/** All endpoints, and the table of routes that the server takes. Routing between nodes is the node's own business. */
import { containerEndpoints } from "./container-endpoints.ts";
import { deploymentEndpoints } from "./deployment-endpoints.ts";
import type { ApiParts, Endpoint } from "./endpoint.ts";
import { fleetEndpoints } from "./fleet-endpoints.ts";
import { meteredRoutes, type Routes } from "./request-meter.ts";
import { answerWith, type Allow } from "./requests.ts";
import { networkEndpoints } from "./network-endpoints.ts";
import { storageEndpoints } from "./storage-endpoints.ts";

export const endpoints = [
  ...fleetEndpoints,
  ...networkEndpoints,
  ...storageEndpoints,
  ...deploymentEndpoints,
  ...containerEndpoints,
] as const;

/** The paths as Bun.serve takes them; `allow` refuses a request before it is looked at. */
export function createRoutes(
  served: readonly Endpoint[],
  parts: Omit<ApiParts, "endpoints">,
  allow: Allow,
): Routes {
  const answer = answerWith(allow);
  const routes: Record<string, Routes[string]> = {};
  for (const one of served) {
    const serve = answer((request, server) => one.serve({ ...parts, endpoints: served }, request, server));
    routes[one.path] = { ...routes[one.path], [one.method]: serve };
  }
  return meteredRoutes(parts.meter, routes);
}
