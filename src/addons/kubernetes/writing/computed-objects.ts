/** Writes to objects that are not stored: Nodes, replicas, and deployments that have no Kubernetes object. */
import { scale } from "../../../applying/volumes/scale.ts";
import * as v from "valibot";
import { keyOf, type Diagnostic, type KubernetesObject, type ObjectKey } from "../../../kubernetes/object.ts";
import { StatusError } from "../status-error.ts";
import { applyEdit, difference, type Edit } from "./edits.ts";
import { checkPreconditions, preconditionsIn, withRevision, type WriteRequest } from "./write-request.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import { ClaimDeletion } from "../../../kubernetes/claims/deletion.ts";
import { viewProblem } from "../../../model/permissions/confinement.ts";

const quickStopMs = 2_000;

const fromServices = "Muster computes endpoints from a Service's selector; change the Service";
const refusals = new Map([
  ["Pod", "the Pod is a replica; change the workload that owns it"],
  [
    "ReplicaSet",
    "the ReplicaSet is a version of a Deployment; change the Deployment, or use kubectl rollout undo",
  ],
  ["Job", "the Job has no stored object; change its CronJob or its manifest"],
  [
    "Node",
    "only kubectl cordon and uncordon change a Node; use muster node to label, taint, drain or forget it",
  ],
  ["Event", "events come from the history of deployments, and are read-only"],
  ["Endpoints", fromServices],
  ["EndpointSlice", fromServices],
  [
    "PersistentVolumeClaim",
    "the claim is a replicated volume, or needs an operator or an upgrade of all machines; change the volume's file, or use muster volume rm",
  ],
  ["Namespace", "the namespace has no Kubernetes objects; use muster delete for its deployments"],
  [
    "CustomResourceDefinition",
    "Muster has no custom resources; leave the definition out, with --skip-crds in Helm",
  ],
]);

export function refusalOf({ kind, name }: ObjectKey): StatusError {
  const reason =
    refusals.get(kind) ??
    "Muster computes this object from a deployment; change the deployment with muster apply";
  return new StatusError("MethodNotAllowed", `cannot write ${`${kind} ${name}`.trim()}: ${reason}`);
}

/** Returns whether a computed object stands for a whole deployment. */
function isWholeDeployment({ kind, metadata }: KubernetesObject): boolean {
  return (
    ["Deployment", "StatefulSet", "DaemonSet", "Job", "CronJob"].includes(kind) &&
    !metadata.ownerReferences?.length
  );
}

const only = v.strictObject;
const cordonPatch = only({ spec: only({ unschedulable: v.nullable(v.boolean()) }) });
const scalePatch = only({ spec: only({ replicas: v.number() }) });
const restartAnnotation = only({ "kubectl.kubernetes.io/restartedAt": v.string() });
const restartPatch = only({
  spec: only({ template: only({ metadata: only({ annotations: restartAnnotation }) }) }),
});

export async function editComputed(
  write: WriteRequest,
  live: KubernetesObject,
  edit: Edit,
): Promise<Response> {
  const edited = applyEdit(live, edit);
  checkPreconditions(write.target, preconditionsIn(edited), withRevision(live));
  // Every patch also normalizes the object, for example by dropping empty lists.
  const unchanged = edit.type === "replace" ? live : applyEdit(live, { type: "merge", body: {} });
  const action = actionFor(write, live, difference(unchanged, edited));
  if (write.dryRun) return Response.json(edited);
  await action();
  return Response.json((await write.session.reader.refresh(keyOf(live))) ?? edited);
}

function actionFor(
  { session: { client } }: WriteRequest,
  live: KubernetesObject,
  patch: unknown,
): () => Promise<unknown> {
  const { namespace = "", name } = live.metadata;
  if (Bun.deepEquals(patch, {})) return async () => {};
  if (live.kind === "Node" && v.is(cordonPatch, patch))
    return () => client.setAvailability(name, patch.spec.unschedulable ? "cordoned" : "open");
  if (isWholeDeployment(live) && v.is(restartPatch, patch)) return () => client.restart({ namespace, name });
  if (isWholeDeployment(live) && v.is(scalePatch, patch))
    return () => scale(client, { namespace, name }, patch.spec.replicas);
  throw refusalOf(keyOf(live));
}

export interface Removal {
  /** The uid that will disappear, which kubectl waits for. Absent if the object stays. */
  readonly uid?: string | undefined;
  readonly diagnostics: readonly Diagnostic[];
}

/** Deletes a deployment, or replaces a Pod's instance. */
export async function deleteComputed(
  { session: { caller, client, reader }, dryRun }: WriteRequest,
  live: KubernetesObject,
  respectsBudget = false,
): Promise<Removal> {
  const { namespace = "", name, uid, deletionTimestamp } = live.metadata;
  const removal = { uid, diagnostics: [] };
  if (deletionTimestamp !== undefined) return removal;
  // Kubernetes creates the default account again at once.
  if (live.kind === "ServiceAccount") return { diagnostics: [] };
  const cronJob = live.kind === "Job" ? live.metadata.ownerReferences?.[0]?.name : undefined;
  const pod = live.kind === "Pod" ? await reader.locatePod(namespace, name) : undefined;
  if ((cronJob ?? pod) === undefined && !isWholeDeployment(live)) throw refusalOf(keyOf(live));
  if (dryRun) {
    const owner = pod?.deployment ?? { namespace, name: cronJob ?? name };
    const problem = caller.role === "operator" ? undefined : viewProblem(await client.inspect(owner));
    if (problem !== undefined) throw new ProblemError(problem);
    return removal;
  }
  if (cronJob !== undefined) {
    const run = Number(name.slice(cronJob.length + 1));
    await client.endRun({ namespace, name: cronJob }, { run, expire: true });
    return removal;
  }
  if (pod === undefined) return client.delete({ namespace, name }).then(() => removal);
  if (!respectsBudget && live.metadata.ownerReferences?.[0]?.kind === "StatefulSet") {
    const claims = await ClaimDeletion.open(client, namespace);
    if (await claims.resetMember(pod.deployment.name, pod.replica)) return removal;
  }
  if (pod.promise === undefined) {
    const message = "has no containers to stop, and stays until it is scheduled or its workload changes";
    return { diagnostics: [{ severity: "warning", object: keyOf(live), path: [], message }] };
  }
  await client.steer(pod.deployment, { kind: "replace-replica", promise: pod.promise, respectsBudget });
  // kubectl gets the Pod and then lists it, and waits for ever if the uid changes in between. A quick stop would often do that.
  for (const untilMs = performance.now() + quickStopMs; performance.now() < untilMs; await Bun.sleep(200)) {
    const current = await reader.refresh(keyOf(live)).catch(() => undefined);
    if (current?.metadata.uid !== uid) break;
  }
  return removal;
}
