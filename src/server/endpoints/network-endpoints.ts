/** Endpoints for the overlay network, namespaces and DNS names. */
import { nameQuery, namespaceSchema, traceQuery } from "../requests/request-schemas.ts";
import { body, endpoint, json, noInput, query } from "../http/endpoint.ts";
import { valueOf } from "../../model/problems/problem.ts";
import { scopeQuery } from "../requests/listing-queries.ts";
import { intentSchema } from "../requests/spec-body.ts";

export const networkEndpoints = [
  endpoint({
    method: "GET",
    path: "/v1/network",
    needs: "look",
    summary: "Get the state of each node in the overlay network",
    takes: query(scopeQuery),
    response: json("network"),
    handle: ({ api, given }) => api.network.view(given.scope),
  }),
  endpoint({
    method: "GET",
    path: "/v1/network/copy-links",
    needs: "look",
    summary: "Test the connections that replicated volumes need, from and to this node",
    takes: noInput,
    response: json("copyLinks"),
    handle: ({ api }) => api.network.copyLinks(),
  }),
  endpoint({
    method: "GET",
    path: "/v1/namespaces",
    needs: "look",
    summary: "List namespaces with their network isolation, quotas and quota usage",
    takes: noInput,
    response: json("namespaces"),
    handle: ({ api }) => api.quotas.namespaces(),
  }),
  endpoint({
    method: "PUT",
    path: "/v1/namespaces",
    needs: "operate",
    summary: "Open a namespace to other open namespaces, close it, or replace its quota",
    takes: body(namespaceSchema),
    response: json("namespaceChange"),
    handle: async ({ api, given: { name, isOpen, quota = {} }, isGivenUp }) =>
      valueOf(
        await (isOpen === undefined
          ? api.quotas.set(name, quota, { isGivenUp })
          : api.namespaces.set(name, isOpen, { isGivenUp })),
      ),
  }),
  endpoint({
    method: "POST",
    path: "/v1/namespaces/:namespace/quota-plan",
    needs: "look",
    summary: "Check whether the quota allows a set of changes, and in which order. Changes nothing",
    takes: body(intentSchema),
    response: json("quotaOrder"),
    handle: async ({ api, namespace, given }) => valueOf(await api.quotas.plan(namespace, given)),
  }),
  endpoint({
    method: "GET",
    path: "/v1/names",
    needs: "look",
    summary: "Resolve a DNS name as a replica in the given namespace would",
    takes: query(nameQuery),
    response: json("name"),
    handle: async ({ api, given }) => valueOf(await api.network.resolve(given.name, given.namespace)),
  }),
  endpoint({
    method: "GET",
    path: "/v1/network/trace",
    needs: "look",
    summary: "Trace a packet from one replica or node to another, and report what blocks it",
    takes: query(traceQuery),
    response: json("trace"),
    handle: async ({ api, given: { port: number, protocol, ...ends } }) =>
      valueOf(await api.network.trace(number === undefined ? ends : { ...ends, port: { number, protocol } })),
  }),
] as const;
