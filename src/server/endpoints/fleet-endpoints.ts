/** Endpoints for the node that serves the request, and for its fleet. */
import { ProblemError, valueOf } from "../../model/problems/problem.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import {
  availabilityBody,
  conflictQuery,
  downSchema,
  forgetQuery,
  inviteQuery,
  inviteSchema,
  labelsAndTaintsBody,
} from "../requests/request-schemas.ts";
import { body, endpoint, json, noInput, query, text } from "../http/endpoint.ts";
import { idempotent, writeOptions } from "../requests/idempotency-key.ts";
import { openApiDocument } from "../openapi/document.ts";
import { metricsContentType, metricsText } from "../http/metrics-text.ts";
import { requireComplete } from "../../model/fleet/listing.ts";
import { pastUsageQuery, listingQuery, nodesQuery, targetsQuery } from "../requests/listing-queries.ts";

/** The endpoint that Prometheus scrapes. */
const metricsEndpoint = endpoint({
  method: "GET",
  path: "/metrics",
  needs: "look",
  summary: "Get metrics in the Prometheus text format",
  takes: noInput,
  response: text(metricsContentType),
  handle: async ({ api, meter }) => metricsText([...(await api.fleet.metrics()), ...meter.families()]),
});

/** The only endpoints that the metrics listener serves. */
export const scrapeEndpoints = [
  metricsEndpoint,
  endpoint({
    method: "GET",
    path: "/targets",
    needs: "look",
    summary: "List machines and replicas to scrape, for Prometheus http_sd_configs",
    takes: query(targetsQuery),
    response: text("application/json"),
    handle: async ({ api, given }) => JSON.stringify(await api.fleet.targets(given)),
  }),
] as const;

export const fleetEndpoints = [
  metricsEndpoint,
  endpoint({
    method: "GET",
    path: "/v1/openapi.json",
    needs: "look",
    summary: "Get this OpenAPI document",
    takes: noInput,
    response: text("application/json"),
    handle: ({ api, endpoints }) => JSON.stringify(openApiDocument(endpoints, api.fleet.status().version)),
  }),
  endpoint({
    method: "GET",
    path: "/v1/status",
    needs: "look",
    summary: "Get the status of the responding node",
    takes: noInput,
    response: json("status"),
    handle: ({ api }) => api.fleet.status(),
  }),
  endpoint({
    method: "GET",
    path: "/v1/self",
    needs: "look",
    summary: "Get the caller's identity and permissions",
    takes: noInput,
    response: json("self"),
    handle: ({ api, caller: { name, role, namespaces, program } }) => ({
      caller: name,
      role,
      ...omitUndefined({ namespaces }),
      node: api.fleet.status().name,
      ...program,
    }),
  }),
  endpoint({
    method: "GET",
    path: "/v1/nodes",
    needs: "look",
    summary: "List the nodes of the fleet",
    takes: noInput,
    response: json("nodes"),
    async handle({ api }) {
      const { nodes, next, ...page } = await api.fleet.listNodes({});
      requireComplete({ ...page, isTruncated: next !== undefined }, "use GET /v1/nodes/page");
      return nodes;
    },
  }),
  endpoint({
    method: "GET",
    path: "/v1/nodes/page",
    needs: "look",
    summary: "List selected nodes, in pages by id",
    takes: query(nodesQuery),
    response: json("nodesPage"),
    handle: ({ api, given }) => api.fleet.listNodes(given),
  }),
  endpoint({
    method: "PUT",
    path: "/v1/nodes",
    needs: "operate",
    summary: "Set a node's availability: cordon, drain or reopen it",
    takes: body(availabilityBody),
    response: json("nodeAvailability"),
    handle: async ({ api, given, isGivenUp }) =>
      valueOf(await api.fleet.availabilities.set(given.node, given.availability, { ...given, isGivenUp })),
  }),
  endpoint({
    method: "DELETE",
    path: "/v1/nodes",
    needs: "operate",
    summary: "Remove a permanently lost node, rotate the fleet's keys, and abandon the node's data",
    takes: query(forgetQuery),
    headers: [idempotent],
    response: json("nodeForgotten"),
    handle: async ({ api, caller, given: { node, force }, headers, isGivenUp }) =>
      valueOf(await api.fleet.forget(node, { force, ...writeOptions({ caller, headers, isGivenUp }) })),
  }),
  endpoint({
    method: "POST",
    path: "/v1/nodes/off",
    needs: "operate",
    summary: "Confirm that the machines that are lost now are off, until one of them returns",
    takes: noInput,
    response: json("nodesOff"),
    handle: async ({ api, isGivenUp }) => valueOf(await api.fleet.confirmOff({ isGivenUp })),
  }),
  endpoint({
    method: "DELETE",
    path: "/v1/nodes/conflicts",
    needs: "operate",
    summary: "End the machines' warnings about a conflict of a document, a store or a deployment",
    takes: query(conflictQuery),
    response: json("empty"),
    async handle({ api, given: { name } }) {
      if (await api.fleet.dismissConflict(name)) return {};
      const message = `no reachable machine has a warning about a conflict of ${name}`;
      throw new ProblemError({ code: "not-found", message, next: "copy NAMESPACE/NAME from the warning" });
    },
  }),
  endpoint({
    method: "POST",
    path: "/v1/nodes/labels",
    needs: "operate",
    summary: "Change the labels and taints of a node; null removes a label, and false removes a taint",
    takes: body(labelsAndTaintsBody),
    response: json("markedNode"),
    handle: async ({ api, given: { node, labels, taints }, isGivenUp }) =>
      valueOf(await api.fleet.labelsAndTaints.change(node, { labels, taints }, { isGivenUp })),
  }),
  endpoint({
    method: "POST",
    path: "/v1/invites",
    needs: "operate",
    summary: "Create a join token for at most 30 days; it admits one machine, unless once is false",
    takes: body(inviteSchema),
    response: json("invite", { status: 201 }),
    handle: ({ api, given: { once = true, ...wanted } }) => api.fleet.invite({ ...wanted, isSingle: once }),
  }),
  endpoint({
    method: "GET",
    path: "/v1/invites",
    needs: "operate",
    summary: "List the valid invites of all responding nodes",
    takes: noInput,
    response: json("invites"),
    handle: ({ api }) => api.fleet.invites.list(),
  }),
  endpoint({
    method: "DELETE",
    path: "/v1/invites",
    needs: "operate",
    summary: "Revoke an invite",
    takes: query(inviteQuery),
    response: json("inviteTakenBack"),
    handle: ({ api, given }) => api.fleet.invites.revoke(given.invite),
  }),
  endpoint({
    method: "GET",
    path: "/v1/promises",
    needs: "look",
    summary: "List the promises of all reachable nodes, or of this node",
    takes: query(listingQuery),
    response: json("promises"),
    handle: ({ api, given }) => api.fleet.promises(given.scope, given),
  }),
  endpoint({
    method: "GET",
    path: "/v1/placement",
    needs: "look",
    summary: "Get each node's reservations and admission settings, to predict a failover",
    takes: noInput,
    response: json("placement"),
    handle: ({ api }) => api.fleet.placement(),
  }),
  endpoint({
    method: "GET",
    path: "/v1/usage",
    needs: "look",
    summary: "Get the current resource usage of machines and containers",
    takes: query(listingQuery),
    response: json("usage"),
    handle: ({ api, given }) => api.containers.usage(given.scope, given),
  }),
  endpoint({
    method: "GET",
    path: "/v1/usage/past",
    needs: "look",
    summary: "Get CPU and memory usage of machines and containers over the last hour; null means unknown",
    takes: query(pastUsageQuery),
    response: json("pastUsage"),
    handle: ({ api, given }) =>
      api.containers.pastUsage(given.name === undefined ? given : { namespace: "default", ...given }),
  }),
  endpoint({
    method: "POST",
    path: "/v1/down",
    needs: "operate",
    summary:
      "Make this node, or the given node, leave the fleet. With keep, only the agent stops. With halt, the containers stop too, and the node stays a member",
    takes: body(downSchema),
    response: json("down"),
    async handle({ api, given, isGivenUp, witness }) {
      if (given.keep && given.halt === true)
        throw new ProblemError({
          code: "invalid-request",
          message: "the options keep and halt are mutually exclusive",
        });
      const { node, forget = false, force = false } = given;
      // This agent stops before it responds, and could then not store the audit record.
      witness.ended();
      if (node === undefined && !forget) return api.fleet.down({ ...given, force });
      if (given.keep || given.halt === true)
        throw new ProblemError({
          code: "invalid-request",
          message: "node and forget make a node leave the fleet, so they cannot be used with keep or halt",
        });
      await api.fleet.leave(node ?? api.fleet.status().id, { force, forget, isGivenUp });
      return {};
    },
  }),
] as const;
