/** Endpoints for the overlay network, namespaces and DNS names. */
import { intentSchema, nameQuery, namespaceSchema, scopeQuery, traceQuery } from "../bodies.ts";
import { body, endpoint, json, nothing, query } from "../endpoint.ts";
import { valueOf } from "../requests.ts";

export const networkEndpoints = [
  endpoint({
    method: "GET",
    path: "/v1/network",
    needs: "look",
    summary: "How nodes stand in the network between machines",
    takes: query(scopeQuery),
    answer: json("network"),
    handle: ({ api, given }) => api.network.view(given.scope),
  }),
  endpoint({
    method: "GET",
    path: "/v1/namespaces",
    needs: "look",
    summary: "Namespaces: which of them are open to each other, their quotas and the use of these",
    takes: nothing,
    answer: json("namespaces"),
    handle: ({ api }) => api.quotas.namespaces(),
  }),
  endpoint({
    method: "PUT",
    path: "/v1/namespaces",
    needs: "operate",
    summary: "Opens a namespace to all others that are open, closes it, or replaces its quota",
    takes: body(namespaceSchema),
    answer: json("namespaceChange"),
    handle: async ({ api, given: { name, isOpen, quota = {} } }) =>
      valueOf(await (isOpen === undefined ? api.quotas.set(name, quota) : api.namespaces.set(name, isOpen))),
  }),
  endpoint({
    method: "POST",
    path: "/v1/namespaces/:namespace/quota-plan",
    needs: "look",
    summary: "Whether its quota allows several declarations, and in which order. Changes nothing",
    takes: body(intentSchema),
    answer: json("quotaOrder"),
    handle: async ({ api, namespace, given }) => valueOf(await api.quotas.plan(namespace, given)),
  }),
  endpoint({
    method: "GET",
    path: "/v1/names",
    needs: "look",
    summary: "What a replica of a namespace hears that asks for a name",
    takes: query(nameQuery),
    answer: json("name"),
    handle: async ({ api, given }) => valueOf(await api.network.resolve(given.name, given.namespace)),
  }),
  endpoint({
    method: "GET",
    path: "/v1/network/trace",
    needs: "look",
    summary: "How far a packet gets from one replica or node to another, and what stops it",
    takes: query(traceQuery),
    answer: json("trace"),
    handle: async ({ api, given: { port: number, protocol, ...ends } }) =>
      valueOf(await api.network.trace(number === undefined ? ends : { ...ends, port: { number, protocol } })),
  }),
] as const;
