/** The types of an API call's arguments and result, and the URL that the call goes to. */
import type { DeploymentKey } from "../../api/deployments.ts";
import type { Route, RouteTable } from "../../api/routes.ts";

/** The parameters from which a request's path, query and body are built. */
export type RequestOf<R extends Route> = RequestParts &
  (R extends `${string}:namespace/:name${string}` ? { readonly key: DeploymentKey } : object) &
  (R extends `${string}:namespace${string}` ? { readonly key: Pick<DeploymentKey, "namespace"> } : object) &
  RouteTable[R]["request"];

export type ResponseOf<R extends Route> = RouteTable[R]["response"];

/** The type of one item of a streaming response. */
export type Item<R extends Route> = ResponseOf<R> extends AsyncIterable<infer Value> ? Value : never;

interface RequestParts {
  readonly key?: Partial<DeploymentKey> & { readonly key?: string; readonly lock?: string };
  readonly content?: Uint8Array;
  readonly query?: object;
  readonly body?: unknown;
  readonly archive?: ReadableStream<Uint8Array>;
}

export function targetOf(
  route: Route,
  { key, query = {} }: RequestParts,
): { readonly method: string; readonly address: string } {
  const [method = "", path = ""] = route.split(" ");
  const place = path
    .replace(":namespace", encodeURIComponent(key?.namespace ?? ""))
    .replace(":name", encodeURIComponent(key?.name ?? ""))
    .replace(":lock", encodeURIComponent(key?.lock ?? ""))
    .replace(":key", encodeURIComponent(key?.key ?? ""));
  const parameters = new URLSearchParams();
  for (const [name, value] of Object.entries(query))
    if (value !== undefined) parameters.set(name, String(value));
  return { method, address: parameters.size === 0 ? place : `${place}?${parameters}` };
}
