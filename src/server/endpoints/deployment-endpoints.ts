/** Endpoints that create, change and inspect deployments. */
import { withReason } from "../../format/event-cause.ts";
import type { DeclareOptions, DeploymentKey } from "../../api/deployments.ts";
import { ProblemError, valueOf } from "../../model/problems/problem.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { hasWithheld, withheld } from "../../model/permissions/redaction.ts";
import { parseVersionTag, versionTag, type SpecVersion } from "../../model/deployment/spec-version.ts";
import { withProblems } from "../../model/problems/diagnosis.ts";
import { withPlaceholders } from "../../model/deployment/listed-deployment.ts";
import type { NodeApi } from "../../node/node-api.ts";
import { body, endpoint, events, json, noInput, query, type HeaderDoc } from "../http/endpoint.ts";
import { idempotent, writeOptions } from "../requests/idempotency-key.ts";
import { pinsHeader, pinsOf } from "../requests/pins-header.ts";
import { orderHeader, orderIn } from "../requests/order-header.ts";
import { templateDocumentBytesMax } from "../../model/deployment/template-document.ts";
import { ownConfigsBytesMax } from "../../model/storage/own-config.ts";
import { checkpointOf } from "../../model/history/chain.ts";
import { protocolHeader, refuseDroppedExposure, viewFor } from "../requests/protocol-header.ts";
import { verifyQuery } from "../requests/verify-query.ts";
import { specSchema } from "../requests/spec-body.ts";
import {
  bodyBytesMax,
  eventsQuery,
  keepCopyBody,
  listQuery,
  nodeQuery,
  recoverySchema,
  endRunQuery,
  restartQuery,
  rollbackSchema,
  rolloutSchema,
  scaleSchema,
  verifyCopiesBody,
} from "../requests/request-schemas.ts";
import { isUnchangedSpec } from "../requests/unchanged-spec.ts";
import { freshnessCheck } from "../http/stale-reads.ts";
import { checkOperatorRollback, checkOperatorSpec } from "../permissions/operator-check.ts";
import { noRecheck } from "../permissions/recheck.ts";

/** Escapes in JSON can double the size of a document. */
const specBody = body(specSchema, {
  bytesMax: bodyBytesMax + 2 * (templateDocumentBytesMax + ownConfigsBytesMax),
});

const createOnly: HeaderDoc = {
  name: "If-None-Match",
  description: "With `*`, the request fails with already-exists if the deployment exists.",
};
const basis: HeaderDoc = {
  name: "If-Match",
  description:
    "One or more ETags from earlier reads. The request fails with changed (412) if the spec has changed since. With `*`, it fails if the deployment does not exist.",
};
const sharers: HeaderDoc = {
  name: "Muster-Shares-With",
  description:
    "For an operator: the deployments, as `NAMESPACE/NAME` with commas, that may keep a name, host or volume of this operator-only deployment.",
};
const sharersIn = (headers: Headers) => headers.get(sharers.name)?.split(/, */);
const resume: HeaderDoc = {
  name: "Last-Event-ID",
  description:
    "The last event id that the client received. The stream resumes at that log index, and repeats all events of that entry.",
};

export const deploymentEndpoints = [
  endpoint({
    method: "GET",
    path: "/v1/deployments",
    needs: "look",
    summary: "List the deployments of one namespace or all namespaces",
    takes: query(listQuery),
    headers: [protocolHeader],
    response: json("deployments"),
    async handle({ api, given, headers, onStale }) {
      const listed = await api.deployments.list(given.namespace, given);
      const others = listed.map(withPlaceholders).map(freshnessCheck(api, onStale));
      return others.map((view) => withProblems(viewFor(headers, view), { nowMs: Date.now(), others }));
    },
  }),
  endpoint({
    method: "GET",
    path: "/v1/deployments/:namespace/:name",
    needs: "look",
    summary: "Get a deployment",
    takes: noInput,
    headers: [protocolHeader],
    response: json("deployment", { headers: (view) => ({ etag: versionTag(view) }) }),
    async handle({ api, key, headers, onStale }) {
      const view = viewFor(headers, withPlaceholders(valueOf(await api.deployments.find(key))));
      return withProblems(freshnessCheck(api, onStale)(view), { nowMs: Date.now() });
    },
  }),
  endpoint({
    method: "PUT",
    path: "/v1/deployments/:namespace/:name",
    needs: "deploy",
    summary: "Create or update a deployment",
    takes: specBody,
    headers: [idempotent, createOnly, basis, pinsHeader, orderHeader, sharers, protocolHeader],
    response: json("write"),
    changesNoSpec: ({ api, given: spec, headers }) =>
      isUnchangedSpec(api.deployments, spec, { ...pinsOf(headers), ...orderIn(headers, spec) }),
    async handle({ api, caller, key, given: spec, headers, isGivenUp, describe }) {
      assertSameDeployment(spec, key);
      assertNotRedacted(spec);
      await refuseDroppedExposure(headers, api.deployments, spec);
      const options: DeclareOptions = {
        ...writeOptions({ caller, headers, isGivenUp, describe }),
        createOnly: headers.get("if-none-match") === "*",
        ...pinsOf(headers),
        ...orderIn(headers, spec),
        ...(await basisOf(api, key, headers)),
      };
      const recheck =
        caller.role === "operator" ? await checkOperatorSpec(api, spec, sharersIn(headers)) : noRecheck;
      return valueOf(await recheck(await api.deployments.declare(spec, options), options));
    },
  }),
  endpoint({
    method: "POST",
    path: "/v1/deployments/:namespace/:name/sealed",
    needs: "deploy",
    summary:
      "Return the spec as a PUT would store it, with secret files encrypted and omitted contents taken from the current spec. Changes nothing",
    takes: specBody,
    headers: [protocolHeader],
    response: json("spec"),
    async handle({ api, key, given: spec }) {
      assertSameDeployment(spec, key);
      assertNotRedacted(spec);
      return valueOf(await api.deployments.sealed(spec));
    },
  }),
  endpoint({
    method: "POST",
    path: "/v1/deployments/:namespace/:name/dry-run",
    needs: "deploy",
    summary: "Check a spec's permissions, agent versions, published ports and placement. Changes nothing",
    takes: specBody,
    headers: [sharers],
    response: json("empty"),
    async handle({ api, caller, key, given: spec, headers }) {
      assertSameDeployment(spec, key);
      assertNotRedacted(spec);
      if (caller.role === "operator") await checkOperatorSpec(api, spec, sharersIn(headers));
      return valueOf(await api.deployments.dryRun(spec));
    },
  }),
  endpoint({
    method: "DELETE",
    path: "/v1/deployments/:namespace/:name",
    needs: "change",
    summary: "Delete a deployment permanently",
    takes: noInput,
    headers: [idempotent],
    response: json("write"),
    handle: async ({ api, caller, key, headers, isGivenUp }) =>
      valueOf(await api.deployments.delete(key, writeOptions({ caller, headers, isGivenUp }))),
  }),
  endpoint({
    method: "DELETE",
    path: "/v1/deployments/:namespace/:name/data",
    needs: "change",
    summary: "Abandon a deployment's data on a permanently lost node, so that its replicas start elsewhere",
    takes: query(nodeQuery),
    headers: [idempotent],
    response: json("dataAbandoned"),
    handle: async ({ api, caller, key, given: { node }, headers, isGivenUp }) =>
      valueOf(await api.deployments.forgetData(key, node, writeOptions({ caller, headers, isGivenUp }))),
  }),
  endpoint({
    method: "POST",
    path: "/v1/deployments/:namespace/:name/data/dry-run",
    needs: "change",
    summary: "Preview what a deployment would lose if its data on a node were abandoned",
    takes: query(nodeQuery),
    response: json("dataAbandoned"),
    handle: async ({ api, key, given: { node }, ...call }) =>
      valueOf(await api.deployments.forgetData(key, node, { ...writeOptions(call), isDryRun: true })),
  }),
  endpoint({
    method: "POST",
    path: "/v1/deployments/:namespace/:name/copies/verify",
    needs: "change",
    summary: "Start to compare the two copies of replicated volumes",
    takes: body(verifyCopiesBody),
    headers: [idempotent],
    response: json("verifyStarted"),
    handle: async ({ api, caller, key, given: { replica }, headers, isGivenUp }) =>
      valueOf(await api.deployments.verifyCopies(key, replica, writeOptions({ caller, headers, isGivenUp }))),
  }),
  endpoint({
    method: "POST",
    path: "/v1/deployments/:namespace/:name/copies/keep",
    needs: "change",
    summary: "Choose the copy of a replicated volume that a replica continues from",
    takes: body(keepCopyBody),
    headers: [idempotent],
    response: json("keptCopy"),
    handle: async ({ api, caller, key, given, headers, isGivenUp }) =>
      valueOf(await api.deployments.keepCopy(key, given, writeOptions({ caller, headers, isGivenUp }))),
  }),
  endpoint({
    method: "POST",
    path: "/v1/deployments/:namespace/:name/restart",
    needs: "change",
    summary: "Replace all replicas one at a time, or restart one replica's containers in place",
    takes: query(restartQuery),
    headers: [idempotent, pinsHeader],
    response: json("restart"),
    // A program's restart is a repair, as when the tasks add-on reschedules a task.
    changesNoSpec: ({ given, caller }) => given.replica !== undefined || caller.program !== undefined,
    async handle({ api, key, given: { replica, container }, ...call }) {
      if (replica === undefined)
        return valueOf(
          await api.deployments.restart(key, { ...writeOptions(call), ...pinsOf(call.headers) }),
        );
      valueOf(await api.containers.restart(key, replica, container, { isGivenUp: call.isGivenUp }));
      return {};
    },
  }),
  endpoint({
    method: "POST",
    path: "/v1/deployments/:namespace/:name/rollout",
    needs: "deploy",
    summary: "Roll back to an earlier version, pause or resume an update, or replace one replica",
    takes: body(rolloutSchema),
    headers: [idempotent],
    response: json("write"),
    changesNoSpec: ({ given }) => given.kind === "replace-replica",
    async handle({ api, caller, key, given, headers, isGivenUp, describe }) {
      const options = writeOptions({ caller, headers, isGivenUp, describe });
      const isChecked = given.kind === "undo" && caller.role === "operator";
      const recheck = isChecked ? await checkOperatorRollback(api, key, given.to) : noRecheck;
      return valueOf(await recheck(await api.deployments.steer(key, given, options), options));
    },
  }),
  endpoint({
    method: "POST",
    path: "/v1/deployments/:namespace/:name/rollout/dry-run",
    needs: "deploy",
    summary: "Check the permissions and published ports of a rollback. Changes nothing",
    takes: body(rollbackSchema),
    response: json("empty"),
    async handle({ api, caller, key, given: { to } }) {
      if (caller.role === "operator") await checkOperatorRollback(api, key, to);
      return valueOf(await api.deployments.dryRunRollback(key, to));
    },
  }),
  endpoint({
    method: "POST",
    path: "/v1/deployments/:namespace/:name/recovery",
    needs: "change",
    summary: "Recover a deployment after quorum loss; an exclusive deployment requires mayRunTwice",
    takes: body(recoverySchema),
    response: json("write"),
    handle: async ({ api, key, given, isGivenUp }) =>
      valueOf(await api.deployments.recover(key, given.mayRunTwice, { isGivenUp })),
  }),
  endpoint({
    method: "PUT",
    path: "/v1/deployments/:namespace/:name/scale",
    needs: "deploy",
    summary: "Change the number of replicas",
    takes: body(scaleSchema),
    headers: [idempotent],
    response: json("write"),
    handle: async ({ api, caller, key, given, headers, isGivenUp }) =>
      valueOf(await api.deployments.scale(key, given.replicas, writeOptions({ caller, headers, isGivenUp }))),
  }),
  endpoint({
    method: "GET",
    path: "/v1/deployments/:namespace/:name/runs",
    needs: "look",
    summary: "List the retained runs of a job, newest first",
    takes: noInput,
    response: json("runs"),
    handle: async ({ api, key, onStale }) => valueOf(await api.deployments.runs(key, { onStale })),
  }),
  endpoint({
    method: "POST",
    path: "/v1/deployments/:namespace/:name/runs",
    needs: "change",
    summary: "Start a run of a job now",
    takes: noInput,
    headers: [idempotent],
    response: json("write"),
    handle: async ({ api, key, ...call }) =>
      valueOf(await api.deployments.steerRun(key, { kind: "begin-run" }, writeOptions(call))),
  }),
  endpoint({
    method: "POST",
    path: "/v1/deployments/:namespace/:name/runs/end",
    needs: "change",
    summary: "Stop the active run of a job",
    takes: query(endRunQuery),
    headers: [idempotent],
    response: json("write"),
    async handle({ api, key, given: { expire, ...run }, ...call }) {
      const change = { kind: "end-run", ...run, ...(expire && { expires: true as const }) } as const;
      return valueOf(await api.deployments.steerRun(key, change, writeOptions(call)));
    },
  }),
  endpoint({
    method: "GET",
    path: "/v1/deployments/:namespace/:name/cohort",
    needs: "look",
    summary: "Get a deployment's cohort: its nodes, and how many failures it tolerates",
    takes: noInput,
    response: json("cohort"),
    async handle({ api, key, onStale }) {
      const view = valueOf(await api.deployments.cohort(key));
      return freshnessCheck(api, onStale)(view);
    },
  }),
  endpoint({
    method: "GET",
    path: "/v1/deployments/:namespace/:name/events/verify",
    needs: "look",
    summary: "Verify the hash chain of a deployment's history on every voter",
    takes: query(verifyQuery),
    response: json("verification"),
    handle: async ({ api, key, given }) =>
      valueOf(
        await api.deployments.verifyEvents(
          key,
          given.against === undefined ? undefined : checkpointOf(given.against),
        ),
      ),
  }),
  endpoint({
    method: "GET",
    path: "/v1/deployments/:namespace/:name/events",
    needs: "look",
    summary: "Get a deployment's history; with follow, also stream new events",
    takes: query(eventsQuery),
    headers: [resume],
    // The event ID is a Raft log index. A log entry may hold several events, so a client that resumes at an
    // ID gets all events of that entry again.
    response: events("event", ({ index }) => `${index}`, { afterRedaction: withReason }),
    async handle({ api, key, given: { follow, since, tail }, headers, signal, onStale }) {
      // A reconnecting client repeats its original URL, so the Last-Event-ID header takes precedence over the
      // query.
      const last = lastEventId(headers);
      const begin = last === undefined ? { sinceIndex: since ?? 0, tail } : { sinceIndex: last };
      return valueOf(await api.deployments.events(key, { follow, ...begin, signal, onStale }));
    },
  }),
] as const;

function assertSameDeployment(spec: DeploymentKey, key: DeploymentKey): void {
  if (spec.namespace === key.namespace && spec.name === key.name) return;
  throw new ProblemError({
    code: "invalid-request",
    message: `the body declares ${spec.namespace}/${spec.name}, but the path names ${key.namespace}/${key.name}`,
  });
}

function assertNotRedacted(spec: DeploymentSpec): void {
  if (!hasWithheld(spec)) return;
  throw new ProblemError({
    code: "invalid-spec",
    message: `${deploymentName(spec)} has ${withheld} in place of values, because the spec was read with the viewer role or the deployer role, or printed without its secrets; nothing was changed`,
    next: "fill in the values, or read the spec again as an editor; muster manifest --seal includes secrets encrypted",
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
  // For `*` or a list of ETags, the precondition is the deployment's current ETag, provided that the header
  // matches it.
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
    message: "If-Match is not a valid deployment ETag; send the ETag header of a GET response unchanged",
  });
}

function lastEventId(headers: Headers): number | undefined {
  const id = headers.get("last-event-id");
  return id !== null && /^\d{1,15}$/.test(id) ? Number(id) : undefined;
}
