/**
 * The table of endpoints as types: what a call of the API carries, and what comes back.
 * Nothing of the server is loaded for it.
 */
import type { Endpoint } from "../server/endpoint.ts";
import type { endpoints } from "../server/routes.ts";
import type { DeploymentKey } from "../node/node-api.ts";

type Served = (typeof endpoints)[number];
type Table = { readonly [One in Served as `${One["method"]} ${One["path"]}`]: One };
/** Such as `GET /v1/status`. */
export type Route = keyof Table;

type Given<Kind, Value> = Kind extends "nothing"
  ? object
  : Kind extends "archive" | "content"
    ? Value
    : { readonly [Place in Kind & string]: Value };

/** What the path, the query and the body are made of. */
export type Sent<R extends Route> = Carried &
  (R extends `${string}:namespace/:name${string}` ? { readonly key: DeploymentKey } : object) &
  (R extends `${string}:namespace${string}` ? { readonly key: Pick<DeploymentKey, "namespace"> } : object) &
  (Table[R] extends Endpoint<infer _M, infer _P, infer Kind, infer Value, infer _R>
    ? Given<Kind, Value>
    : never);

export type Answered<R extends Route> =
  Table[R] extends Endpoint<infer _M, infer _P, infer _K, infer _G, infer Result> ? Result : never;

/** Of an answer that goes on: one value of it. */
export type Item<R extends Route> = Answered<R> extends AsyncIterable<infer Value> ? Value : never;

interface Carried {
  readonly key?: Partial<DeploymentKey> & { readonly key?: string; readonly lock?: string };
  readonly content?: Uint8Array;
  readonly query?: object;
  readonly body?: unknown;
  readonly archive?: ReadableStream<Uint8Array>;
}

export function targetOf(
  route: Route,
  { key, query = {} }: Carried,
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
