/** The network between machines, and names in it. */
import { nameQuery, namespaceSchema, scopeQuery, traceQuery } from "./bodies.ts";
import { body, endpoint, json, nothing, query } from "./endpoint.ts";
import { valueOf } from "./requests.ts";

export const networkEndpoints = [
  endpoint({
    method: "GET",
    path: "/v1/network",
    summary: "How nodes stand in the network between machines",
    takes: query(scopeQuery),
    answer: json("network"),
    handle: ({ api, given }) => api.network.view(given.scope),
  }),
  endpoint({
    method: "GET",
    path: "/v1/namespaces",
    summary: "Namespaces, and which of them are open to each other",
    takes: nothing,
    answer: json("namespaces"),
    handle: ({ api }) => api.namespaces.list(),
  }),
  endpoint({
    method: "PUT",
    path: "/v1/namespaces",
    summary: "Opens a namespace to all others that are open, or closes it",
    takes: body(namespaceSchema),
    answer: json("namespaceChange"),
    handle: async ({ api, given: { name, isOpen } }) => valueOf(await api.namespaces.set(name, isOpen)),
  }),
  endpoint({
    method: "GET",
    path: "/v1/names",
    summary: "What a replica of a namespace hears that asks for a name",
    takes: query(nameQuery),
    answer: json("name"),
    handle: async ({ api, given }) => valueOf(await api.network.resolve(given.name, given.namespace)),
  }),
  endpoint({
    method: "GET",
    path: "/v1/network/trace",
    summary: "How far a packet gets from one replica or node to another, and what stops it",
    takes: query(traceQuery),
    answer: json("trace"),
    handle: async ({ api, given: { port: number, protocol, ...ends } }) =>
      valueOf(await api.network.trace(number === undefined ? ends : { ...ends, port: { number, protocol } })),
  }),
] as const;
