/** Endpoints for the responding node and its fleet. */
import { ProblemError } from "../../model/problem.ts";
import {
  availabilityBody,
  downSchema,
  forgetQuery,
  inviteQuery,
  inviteSchema,
  marksBody,
  pastUsageQuery,
  scopeQuery,
} from "../bodies.ts";
import { body, endpoint, json, nothing, query, text } from "../endpoint.ts";
import { idempotent, writeOptions } from "../idempotent.ts";
import { valueOf } from "../requests.ts";
import { openApiDocument } from "../openapi.ts";
import { metricsContentType, metricsText } from "../metrics-text.ts";

/** The endpoint that Prometheus scrapes. */
const metricsEndpoint = endpoint({
  method: "GET",
  path: "/metrics",
  needs: "look",
  summary: "Counters and measures in Prometheus' text format",
  takes: nothing,
  answer: text(metricsContentType),
  handle: async ({ api, meter }) => metricsText([...(await api.fleet.metrics()), ...meter.families()]),
});

/** The only endpoints that the metrics listener serves. */
export const scrapeEndpoints = [
  metricsEndpoint,
  endpoint({
    method: "GET",
    path: "/targets",
    needs: "look",
    summary: "Machines and replicas to scrape, for Prometheus' http_sd_configs",
    takes: nothing,
    answer: text("application/json"),
    handle: async ({ api }) => JSON.stringify(await api.fleet.targets()),
  }),
] as const;

export const fleetEndpoints = [
  metricsEndpoint,
  endpoint({
    method: "GET",
    path: "/v1/openapi.json",
    needs: "look",
    summary: "This document",
    takes: nothing,
    answer: text("application/json"),
    handle: ({ api, endpoints }) => JSON.stringify(openApiDocument(endpoints, api.fleet.status().version)),
  }),
  endpoint({
    method: "GET",
    path: "/v1/status",
    needs: "look",
    summary: "The answering node",
    takes: nothing,
    answer: json("status"),
    handle: ({ api }) => api.fleet.status(),
  }),
  endpoint({
    method: "GET",
    path: "/v1/self",
    needs: "look",
    summary: "Who the caller is, and what it may do",
    takes: nothing,
    answer: json("self"),
    handle: ({ api, caller: { name, role, namespaces, program } }) => ({
      caller: name,
      role,
      ...(namespaces === undefined ? {} : { namespaces }),
      node: api.fleet.status().name,
      ...program,
    }),
  }),
  endpoint({
    method: "GET",
    path: "/v1/nodes",
    needs: "look",
    summary: "All nodes of the fleet",
    takes: nothing,
    answer: json("nodes"),
    handle: ({ api }) => api.fleet.nodes(),
  }),
  endpoint({
    method: "PUT",
    path: "/v1/nodes",
    needs: "operate",
    summary: "Says whether a node takes replicas, and keeps those that it has",
    takes: body(availabilityBody),
    answer: json("nodeAvailability"),
    handle: async ({ api, given }) =>
      valueOf(await api.fleet.availabilities.set(given.node, given.availability)),
  }),
  endpoint({
    method: "DELETE",
    path: "/v1/nodes",
    needs: "operate",
    summary: "Shuts a node out that never comes back: the fleet's keys change, and what it has is given up",
    takes: query(forgetQuery),
    headers: [idempotent],
    answer: json("nodeForgotten"),
    handle: async ({ api, caller, given: { node, force }, headers, isGivenUp }) =>
      valueOf(await api.fleet.forget(node, { force, ...writeOptions({ caller, headers, isGivenUp }) })),
  }),
  endpoint({
    method: "POST",
    path: "/v1/nodes/labels",
    needs: "operate",
    summary: "Changes labels and taints of a node; null and false take one away",
    takes: body(marksBody),
    answer: json("markedNode"),
    handle: async ({ api, given: { node, labels, taints } }) =>
      valueOf(await api.fleet.marks.change(node, { labels, taints })),
  }),
  endpoint({
    method: "POST",
    path: "/v1/invites",
    needs: "operate",
    summary: "A token with which machines join; at most 30 days",
    takes: body(inviteSchema),
    answer: json("invite", { status: 201 }),
    handle: ({ api, given: { ttlMs, once } }) => api.fleet.invite({ ttlMs, isSingle: once === true }),
  }),
  endpoint({
    method: "GET",
    path: "/v1/invites",
    needs: "operate",
    summary: "Invites that still let machines in, of every node that answers",
    takes: nothing,
    answer: json("invites"),
    handle: ({ api }) => api.fleet.invites.list(),
  }),
  endpoint({
    method: "DELETE",
    path: "/v1/invites",
    needs: "operate",
    summary: "Takes an invite back",
    takes: query(inviteQuery),
    answer: json("inviteTakenBack"),
    handle: ({ api, given }) => api.fleet.invites.takeBack(given.invite),
  }),
  endpoint({
    method: "GET",
    path: "/v1/promises",
    needs: "look",
    summary: "What nodes have promised, on every reachable one or this one",
    takes: query(scopeQuery),
    answer: json("promises"),
    handle: ({ api, given }) => api.fleet.promises(given.scope),
  }),
  endpoint({
    method: "GET",
    path: "/v1/usage",
    needs: "look",
    summary: "What machines and containers use",
    takes: query(scopeQuery),
    answer: json("usage"),
    handle: ({ api, given }) => api.containers.usage(given.scope),
  }),
  endpoint({
    method: "GET",
    path: "/v1/usage/past",
    needs: "look",
    summary: "CPU and memory of machines and containers in the last hour; null is unknown",
    takes: query(pastUsageQuery),
    answer: json("pastUsage"),
    handle: ({ api, given }) =>
      api.containers.pastUsage(given.name === undefined ? given : { namespace: "default", ...given }),
  }),
  endpoint({
    method: "POST",
    path: "/v1/down",
    needs: "operate",
    summary:
      "Leaves the fleet; with keep only the agent ends; with halt its containers stop too, and the node stays a member",
    takes: body(downSchema),
    answer: json("empty"),
    async handle({ api, given }) {
      if (given.keep && given.halt === true)
        throw new ProblemError({ code: "invalid-request", message: "keep and halt exclude each other" });
      await api.fleet.down({ force: false, ...given });
      return {};
    },
  }),
] as const;
