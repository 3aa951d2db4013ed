/** Marks the responses to reads that may be stale. The rules are under "Read consistency" in docs/reference/api.md. */
import { staleHeader } from "../../api/reads.ts";
import type { Route } from "../../api/routes.ts";
import type { Freshness } from "../../model/views.ts";
import type { NodeApi } from "../../node/node-api.ts";
import type { Handle } from "./requests.ts";

/** Routes that describe only the responding node. */
const local: ReadonlySet<string> = new Set<Route>([
  "GET /metrics",
  "GET /v1/openapi.json",
  "GET /v1/status",
  "GET /v1/volumes",
  "GET /v1/images",
  "GET /v1/images/ports",
  "GET /v1/images/details",
]);

/** Routes that read one store. A store has one lineage, so its leader's answer is current on any node. */
const ofOneStore: ReadonlySet<string> = new Set<Route>([
  "GET /v1/stores/:namespace/:name/backup",
  "GET /v1/stores/:namespace/:name/values",
  "GET /v1/stores/:namespace/:name/values/:key",
  "GET /v1/stores/:namespace/:name/locks/:lock",
  "GET /v1/configs/:namespace/content",
  "GET /v1/configs/:namespace/history",
  "GET /v1/secrets/:namespace/history",
]);

const unconfirmed = new WeakSet<Request>();

/** Records that no leader has confirmed the answer to the request. */
export function markStale(request: Request): void {
  unconfirmed.add(request);
}

/** Adds the header to a result or a 404. In a minority, any route is marked unless it is listed above. */
export function withStaleHeader(route: string, api: Pick<NodeApi, "fleet">, handle: Handle): Handle {
  if (!route.startsWith("GET ") || local.has(route)) return handle;
  return async (request, server) => {
    // The answer may date from before the partition healed, or before a starting agent found its fleet.
    const wasInMinority = api.fleet.isInMinority();
    const response = await handle(request, server);
    if (response === undefined || (!response.ok && response.status !== 404)) return response;
    const isConfirmed = response.ok && ofOneStore.has(route);
    if (unconfirmed.has(request) || (!isConfirmed && (wasInMinority || api.fleet.isInMinority())))
      response.headers.set(staleHeader, "true");
    return response;
  };
}

const minorityNote =
  "this node reaches at most half of the fleet; the other machines may have accepted later changes";

/**
 * Returns a function that marks the response if a view is not from a leader. A leader in a minority may lead a
 * lineage that will lose a merge, so its view gets a note.
 */
export function freshnessCheck(api: Pick<NodeApi, "fleet">, onStale: () => void) {
  const isInMinority = api.fleet.isInMinority();
  return <View extends { readonly freshness: Freshness }>(view: View): View => {
    if (view.freshness.source !== "steward") onStale();
    else if (isInMinority) return { ...view, freshness: { ...view.freshness, note: minorityNote } };
    return view;
  };
}
