/** Endpoints that create, change and inspect deployments. */
import type { DeploymentKey } from "../../api/deployments.ts";
import { ProblemError } from "../../model/problem.ts";
import { deploymentName, type DeploymentSpec } from "../../model/spec.ts";
import { hasWithheld, withheld } from "../../model/rights/withheld.ts";
import { parseVersionTag, versionTag, type SpecVersion } from "../../model/spec-version.ts";
import { withTroubles } from "../../model/trouble.ts";
import { withPlaceholders } from "../../model/listed-deployment.ts";
import type { NodeApi } from "../../node/node-api.ts";
import {
  eventsQuery,
  listQuery,
  nodeQuery,
  recoverySchema,
  restartQuery,
  rolloutSchema,
  scaleSchema,
  specSchema,
} from "../bodies.ts";
import { body, endpoint, events, json, nothing, query, type HeaderDoc } from "../endpoint.ts";
import { idempotent, writeOptions } from "../idempotent.ts";
import { pinsHeader, pinsOf } from "../pins-header.ts";
import { valueOf } from "../requests.ts";
import { orderHeader, orderIn } from "../order-header.ts";

const createOnly: HeaderDoc = {
  name: "If-None-Match",
  description: "`*` refuses with already-exists when the deployment is there.",
};
const basis: HeaderDoc = {
  name: "If-Match",
  description:
    "The ETag of the deployment as it was read, or several: refuses with changed (412) when it was declared otherwise since. `*`: when it is not there.",
};
const resume: HeaderDoc = {
  name: "Last-Event-ID",
  description: "The last id a reader saw: events from that log index on come, that entry once more in full.",
};

export const deploymentEndpoints = [
  endpoint({
    method: "GET",
    path: "/v1/deployments",
    needs: "look",
    summary: "Deployments, of one namespace or all",
    takes: query(listQuery),
    answer: json("deployments"),
    async handle({ api, given }) {
      const others = (await api.deployments.list(given.namespace)).map(withPlaceholders);
      return others.map((view) => withTroubles(view, { nowMs: Date.now(), others }));
    },
  }),
  endpoint({
    method: "GET",
    path: "/v1/deployments/:namespace/:name",
    needs: "look",
    summary: "One deployment",
    takes: nothing,
    answer: json("deployment", { headers: (view) => ({ etag: versionTag(view) }) }),
    handle: async ({ api, key }) =>
      withTroubles(withPlaceholders(valueOf(await api.deployments.find(key))), { nowMs: Date.now() }),
  }),
  endpoint({
    method: "PUT",
    path: "/v1/deployments/:namespace/:name",
    needs: "change",
    summary: "Declares it: creates it, or makes it so",
    takes: body(specSchema),
    headers: [idempotent, createOnly, basis, pinsHeader, orderHeader],
    answer: json("write"),
    async handle({ api, caller, key, given: spec, headers, isGivenUp }) {
      refuseOther(spec, key);
      refuseWithheld(spec);
      const options = {
        ...writeOptions({ caller, headers, isGivenUp }),
        createOnly: headers.get("if-none-match") === "*",
        ...pinsOf(headers),
        ...orderIn(headers, spec),
        ...(await basisOf(api, key, headers)),
      };
      return valueOf(await api.deployments.declare(spec, options));
    },
  }),
  endpoint({
    method: "POST",
    path: "/v1/deployments/:namespace/:name/sealed",
    needs: "change",
    summary:
      "The spec as a PUT would declare it: secret files sealed, those without content as they are now. Changes nothing",
    takes: body(specSchema),
    answer: json("spec"),
    async handle({ api, key, given: spec }) {
      refuseOther(spec, key);
      refuseWithheld(spec);
      return valueOf(await api.deployments.sealed(spec));
    },
  }),
  endpoint({
    method: "DELETE",
    path: "/v1/deployments/:namespace/:name",
    needs: "change",
    summary: "Ends it for good",
    takes: nothing,
    headers: [idempotent],
    answer: json("write"),
    handle: async ({ api, caller, key, headers, isGivenUp }) =>
      valueOf(await api.deployments.delete(key, writeOptions({ caller, headers, isGivenUp }))),
  }),
  endpoint({
    method: "DELETE",
    path: "/v1/deployments/:namespace/:name/data",
    needs: "change",
    summary: "Gives up what a node that is lost for good has of it: its replicas start elsewhere",
    takes: query(nodeQuery),
    headers: [idempotent],
    answer: json("empty"),
    async handle({ api, caller, key, given: { node }, headers, isGivenUp }) {
      valueOf(await api.deployments.forgetData(key, node, writeOptions({ caller, headers, isGivenUp })));
      return {};
    },
  }),
  endpoint({
    method: "POST",
    path: "/v1/deployments/:namespace/:name/restart",
    needs: "change",
    summary: "New replicas, one after the other; or new runs of one replica's containers, in place",
    takes: query(restartQuery),
    headers: [idempotent, pinsHeader],
    answer: json("restart"),
    async handle({ api, caller, key, given: { replica, container }, headers, isGivenUp }) {
      if (replica === undefined)
        return valueOf(
          await api.deployments.restart(key, {
            ...writeOptions({ caller, headers, isGivenUp }),
            ...pinsOf(headers),
          }),
        );
      valueOf(await api.containers.restart(key, replica, container));
      return {};
    },
  }),
  endpoint({
    method: "POST",
    path: "/v1/deployments/:namespace/:name/rollout",
    needs: "change",
    summary: "Goes back to a former version, holds an update, or lets it go on",
    takes: body(rolloutSchema),
    headers: [idempotent],
    answer: json("write"),
    handle: async ({ api, caller, key, given, headers, isGivenUp }) =>
      valueOf(await api.deployments.steer(key, given, writeOptions({ caller, headers, isGivenUp }))),
  }),
  endpoint({
    method: "POST",
    path: "/v1/deployments/:namespace/:name/recovery",
    needs: "change",
    summary:
      "Begins anew from what is left when most of its voters are lost; an exclusive one only with mayRunTwice",
    takes: body(recoverySchema),
    answer: json("write"),
    handle: async ({ api, key, given }) => valueOf(await api.deployments.recover(key, given.mayRunTwice)),
  }),
  endpoint({
    method: "PUT",
    path: "/v1/deployments/:namespace/:name/scale",
    needs: "change",
    summary: "Changes the number of replicas",
    takes: body(scaleSchema),
    headers: [idempotent],
    answer: json("write"),
    handle: async ({ api, caller, key, given, headers, isGivenUp }) =>
      valueOf(await api.deployments.scale(key, given.replicas, writeOptions({ caller, headers, isGivenUp }))),
  }),
  endpoint({
    method: "GET",
    path: "/v1/deployments/:namespace/:name/runs",
    needs: "look",
    summary: "The kept runs of a job, the newest first",
    takes: nothing,
    answer: json("runs"),
    handle: async ({ api, key }) => valueOf(await api.deployments.runs(key)),
  }),
  endpoint({
    method: "POST",
    path: "/v1/deployments/:namespace/:name/runs",
    needs: "change",
    summary: "Begins a run of a job now",
    takes: nothing,
    headers: [idempotent],
    answer: json("write"),
    handle: async ({ api, caller, key, headers, isGivenUp }) =>
      valueOf(
        await api.deployments.steerRun(
          key,
          { kind: "begin-run" },
          writeOptions({ caller, headers, isGivenUp }),
        ),
      ),
  }),
  endpoint({
    method: "POST",
    path: "/v1/deployments/:namespace/:name/runs/end",
    needs: "change",
    summary: "Ends the run of a job that is at work",
    takes: nothing,
    headers: [idempotent],
    answer: json("write"),
    handle: async ({ api, caller, key, headers, isGivenUp }) =>
      valueOf(
        await api.deployments.steerRun(
          key,
          { kind: "end-run" },
          writeOptions({ caller, headers, isGivenUp }),
        ),
      ),
  }),
  endpoint({
    method: "GET",
    path: "/v1/deployments/:namespace/:name/cohort",
    needs: "look",
    summary: "The nodes that keep it, and what they can lose",
    takes: nothing,
    answer: json("cohort"),
    handle: async ({ api, key }) => valueOf(await api.deployments.cohort(key)),
  }),
  endpoint({
    method: "GET",
    path: "/v1/deployments/:namespace/:name/events",
    needs: "look",
    summary: "Its history; with follow it goes on",
    takes: query(eventsQuery),
    headers: [resume],
    // A log entry may hold several events, so a client that resumes at this id gets all events of that entry
    // again.
    answer: events("event", ({ index }) => `${index}`),
    async handle({ api, key, given: { follow, since, tail }, headers, signal }) {
      // A reconnecting client repeats its original URL, and sends its position in the header.
      const last = lastEventId(headers);
      const begin = last === undefined ? { sinceIndex: since ?? 0, tail } : { sinceIndex: last };
      return valueOf(await api.deployments.events(key, { follow, ...begin, signal }));
    },
  }),
] as const;

function refuseOther(spec: DeploymentKey, key: DeploymentKey): void {
  if (spec.namespace === key.namespace && spec.name === key.name) return;
  throw new ProblemError({
    code: "invalid-request",
    message: `the body declares ${spec.namespace}/${spec.name}, the path names ${key.namespace}/${key.name}`,
  });
}

function refuseWithheld(spec: DeploymentSpec): void {
  if (!hasWithheld(spec)) return;
  throw new ProblemError({
    code: "invalid-spec",
    message: `${deploymentName(spec)} has ${withheld} in place of values: a viewer has read this spec; nothing was changed`,
    next: "put the values in, or read the spec again as an editor",
  });
}

/** Returns the spec version that the If-Match header requires, if any (RFC 9110, 13.1.1). */
async function basisOf(
  api: NodeApi,
  key: DeploymentKey,
  headers: Headers,
): Promise<{ readonly basis?: SpecVersion }> {
  const given = headers.get("if-match")?.trim();
  if (given === undefined) return {};
  const tags = [...given.matchAll(/"[^"]*"/g)].map(([tag]) => tag);
  const [first = ""] = tags;
  let tag = first;
  // For `*` or a list of tags, use the current version as the precondition if it matches.
  if (given === "*" || tags.length > 1) {
    const found = await api.deployments.inspect(key);
    if (!found.ok && given === "*" && found.error.code === "not-found")
      throw new ProblemError({ ...found.error, code: "changed" });
    if (!found.ok && found.error.code !== "not-found") throw new ProblemError(found.error);
    const now = found.ok ? versionTag(found.value) : "";
    if (given === "*" || tags.includes(now)) tag = now;
  }
  const basis = parseVersionTag(tag);
  if (basis !== undefined) return { basis };
  throw new ProblemError({
    code: "invalid-request",
    message: "If-Match must be the ETag of the deployment as it was read",
  });
}

function lastEventId(headers: Headers): number | undefined {
  const id = headers.get("last-event-id");
  return id !== null && /^\d{1,15}$/.test(id) ? Number(id) : undefined;
}
