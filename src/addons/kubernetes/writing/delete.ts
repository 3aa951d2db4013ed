/** Deletes one object, or all that a selector matches. */
import * as v from "valibot";
import type { Diagnostic, KubernetesObject } from "../../../kubernetes/object.ts";
import type { StoredObject } from "../../../kubernetes/objects/stored-object.ts";
import { isWorkload } from "../../../kubernetes/resources.ts";
import { notFound, withWarnings } from "../responses.ts";
import { StatusError } from "../status-error.ts";
import { deleteComputed, type Removal } from "./computed-objects.ts";
import { parseAs, readBody } from "./request-body.ts";
import {
  checkPreconditions,
  keyIn,
  preconditionsSchema,
  withRevision,
  type Preconditions,
  type WriteRequest,
} from "./write-request.ts";
import { valueAt } from "../../../kubernetes/schema/json.ts";
import { isKnown } from "../../../model/deployment/listed-deployment.ts";
import { stopRefusal } from "../../../model/deployment/disruption.ts";
import { usesData } from "../../../model/deployment/template.ts";
import { hasCode } from "../../../model/problems/problem.ts";
import { errorMessage } from "../../../model/error-message.ts";

interface Deletion extends WriteRequest {
  readonly preconditions: Preconditions;
  readonly isEviction?: boolean;
  readonly hasGracePeriod?: boolean;
}

const optionsSchema = v.object({
  preconditions: preconditionsSchema,
  dryRun: v.nullish(v.array(v.literal("All")), []),
  propagationPolicy: v.nullish(v.string()),
  gracePeriodSeconds: v.nullish(v.number()),
  orphanDependents: v.nullish(v.boolean()),
});

const success = { kind: "Status", apiVersion: "v1", metadata: {}, status: "Success" };
/** For these kinds, generated clients parse the response as the deleted object. */
const returnedKinds = /^(Pod|Service|ServiceAccount|PersistentVolume(Claim)?|ResourceQuota|StorageClass)$/;

export async function deleteObject(write: WriteRequest): Promise<Response> {
  const { resource, name = "" } = write.target;
  const live = returnedKinds.test(resource.kind)
    ? await write.session.reader.refresh(keyIn(write.target)).catch(() => undefined)
    : undefined;
  const removed = await remove(await readOptions(write));
  if (removed === undefined) throw notFound(resource, name);
  const details = { name, kind: resource.plural, uid: removed.uid };
  const body = live !== undefined && live.metadata.uid === removed.uid ? live : { ...success, details };
  return withWarnings(Response.json(body), removed.diagnostics);
}

/** Deletes a Pod, unless its disruption budget forbids that. kubectl repeats the request after a 429. */
export async function evictPod(write: WriteRequest): Promise<Response> {
  const {
    session: { client, reader },
    target: { resource, namespace = "", name = "" },
    request,
  } = write;
  if (request.method !== "POST")
    throw new StatusError("MethodNotAllowed", "an eviction is created with POST");
  const options = parseAs(optionsSchema, valueAt(await readBody(request), "deleteOptions") ?? {});
  const pod = await reader.locatePod(namespace, name);
  if (pod === undefined) throw notFound(resource, name);
  const view = await client.inspect(pod.deployment);
  const own = view.replicas.filter(({ promise }) => promise === pod.promise);
  const others = view.spec.disruption?.with ? (await client.deployments(namespace)).filter(isKnown) : [];
  const violation = (reason: string) =>
    new StatusError(
      "TooManyRequests",
      `Cannot evict pod as it would violate the pod's disruption budget: ${reason}`,
    );
  // The cohort checks again. This check also covers a dry run, and a Pod without a controller.
  const refusal = stopRefusal(view, others, own);
  if (refusal !== undefined) throw violation(refusal);
  // The new Pod would start on the same node, and `kubectl drain` would report success.
  for (const { node, nodeName } of usesData(view.spec.template) ? own : [])
    if ((await client.nodes({ node })).some((one) => one.id === node && one.condition !== undefined))
      throw new StatusError(
        "BadRequest",
        `the Pod's data is on ${nodeName}; use muster node drain ${nodeName} --move-data`,
      );
  const dryRun = write.dryRun || options.dryRun.length > 0;
  await remove({ ...write, preconditions: options.preconditions, dryRun, isEviction: true }).catch(
    (error: unknown) => {
      throw hasCode(error, "conflict") ? violation(errorMessage(error)) : error;
    },
  );
  return Response.json({ ...success, code: 201 }, { status: 201 });
}

export async function deleteCollection(write: WriteRequest): Promise<Response> {
  const { session, target, request } = write;
  if (target.resource.kind === "Namespace")
    throw new StatusError("MethodNotAllowed", "delete each namespace by its name");
  const deletion = await readOptions(write);
  const url = new URL(request.url);
  url.search = new URLSearchParams(
    [...url.searchParams].filter(([name]) => name.endsWith("Selector")),
  ).toString();
  const list = await session.reader.serve(target, new Request(url.href));
  const { items }: { readonly items: readonly KubernetesObject[] } = JSON.parse(await list.text());
  const deletions = items.map(({ metadata: { name } }) => ({ ...deletion, target: { ...target, name } }));
  // A dry run first, so that a refused request deletes nothing.
  for (const one of deletions) await remove({ ...one, dryRun: true });
  const diagnostics: Diagnostic[] = [];
  for (const one of deletions) diagnostics.push(...((await remove(one))?.diagnostics ?? []));
  return withWarnings(Response.json(success), diagnostics);
}

async function readOptions(write: WriteRequest): Promise<Deletion> {
  const { request, target } = write;
  const options = parseAs(optionsSchema, (await readBody(request)) ?? {});
  const policy = options.propagationPolicy ?? new URL(request.url).searchParams.get("propagationPolicy");
  if (
    (policy === "Orphan" || options.orphanDependents) &&
    isWorkload(target.resource) &&
    target.resource.kind !== "Pod"
  )
    throw new StatusError("BadRequest", "replicas cannot outlive their workload; omit --cascade=orphan");
  return {
    ...write,
    preconditions: options.preconditions,
    dryRun: write.dryRun || options.dryRun.length > 0,
    hasGracePeriod: typeof options.gracePeriodSeconds === "number",
  };
}

async function remove(deletion: Deletion): Promise<Removal | undefined> {
  const { session, target, preconditions, dryRun } = deletion;
  const key = keyIn(target);
  const check = (current: StoredObject): void => checkPreconditions(target, preconditions, current);
  const deleted = await session.store.delete(key, { dryRun, check, signal: deletion.request.signal });
  let removal: Removal | undefined = deleted && {
    uid: deleted.stored.object.metadata.uid,
    diagnostics: deleted.diagnostics,
  };
  if (removal === undefined) {
    const live = await session.reader.refresh(key);
    if (live === undefined) return undefined;
    check(withRevision(live));
    removal = await deleteComputed(deletion, live, deletion.isEviction);
  }
  // The deletion has succeeded, even if this read fails.
  if (!dryRun) await session.reader.refresh(key).catch(() => undefined);
  if (key.kind !== "Pod" || !deletion.hasGracePeriod) return removal;
  const message =
    "stops within its own terminationGracePeriodSeconds; --grace-period and --force do not change that";
  return {
    ...removal,
    diagnostics: [...removal.diagnostics, { severity: "warning", object: key, path: [], message }],
  };
}
