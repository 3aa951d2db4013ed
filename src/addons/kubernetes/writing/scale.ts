/** The `scale` subresource. A workload's `spec.replicas` is its deployment's replica count. */
import * as v from "valibot";
import type { KubernetesObject } from "../../../kubernetes/object.ts";
import { mergePatch } from "../../../kubernetes/patch/merge-patch.ts";
import { notFound } from "../responses.ts";
import { StatusError } from "../status-error.ts";
import { applyEdit, readEdit } from "./edits.ts";
import { parseAs } from "./request-body.ts";
import { update } from "./write.ts";
import { keyIn, preconditionsIn, type WriteRequest } from "./write-request.ts";

/** Go clients omit a count of 0. */
const replicasSchema = v.nullish(
  v.object({ replicas: v.nullish(v.pipe(v.number(), v.integer(), v.minValue(0)), 0) }),
  {},
);
const countsSchema = v.object({ spec: replicasSchema, status: replicasSchema });

export async function serveScale(write: WriteRequest): Promise<Response> {
  const { session, target, request } = write;
  if (!["GET", "PUT", "PATCH"].includes(request.method))
    throw new StatusError("MethodNotAllowed", `scale does not support ${request.method}`);
  const key = keyIn(target);
  const live = await session.reader.refresh(key);
  if (live === undefined) throw notFound(target.resource, key.name);
  const scale = scaleOf(live);
  if (request.method === "GET") return Response.json(scale);
  const edit = await readEdit(request);
  // A Scale has no lists, so all merging patches are alike. Only the patch itself can set a precondition.
  const isMerge = edit.type !== "replace" && edit.type !== "json";
  const edited = isMerge
    ? mergePatch({ ...scale, metadata: { name: key.name } }, edit.body)
    : applyEdit(scale, edit);
  const body = { metadata: preconditionsIn(edited), spec: parseAs(countsSchema, edited).spec };
  const response = await update(write, { type: "merge", body });
  return Response.json(scaleOf(JSON.parse(await response.text())), { headers: response.headers });
}

function scaleOf(workload: KubernetesObject): KubernetesObject {
  const { labels: _labels, annotations: _annotations, ...metadata } = workload.metadata;
  return { apiVersion: "autoscaling/v1", kind: "Scale", metadata, ...parseAs(countsSchema, workload) };
}
