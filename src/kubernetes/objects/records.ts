/** Converts between Kubernetes objects and the documents and deployments that store them. */
import * as v from "valibot";
import { sortedByKey } from "../../manifest/canonical.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import type { DocumentKey, DocumentSpec } from "../../model/storage/document.ts";
import { idOf, keyOf, type KubernetesObject, type ObjectKey } from "../object.ts";
import { isWorkload, resourceOf } from "../resources.ts";
import { hookAnnotation } from "../files/skipped.ts";
import { withDefaults } from "../schema/defaults.ts";
import { valueAt } from "../schema/json.ts";
import { validateObject } from "../schema/validate.ts";
import { isMap } from "../../model/is-map.ts";
import type { ObjectRecord, StoredObject } from "./stored-object.ts";

/** The namespace that stores cluster-scoped objects. A Namespace is stored in itself, for its editors. */
const clusterNamespace = "muster";

export function documentKeyOf({ kind, namespace = clusterNamespace, name }: ObjectKey): DocumentKey {
  return { namespace: kind === "Namespace" ? name : namespace, name: `${kind}.${name}` };
}

/** Returns undefined for a document that cannot store an object. */
export function objectKeyOf(document: DocumentKey): ObjectKey | undefined {
  const [, kind, name] = /^([A-Z][A-Za-z\d]*)\.(.+)$/.exec(document.name) ?? [];
  if (kind === undefined || name === undefined) return undefined;
  const { namespaced = true, storage = "document" } = resourceOf(kind) ?? {};
  const key = { kind, namespace: namespaced ? document.namespace : undefined, name };
  return storage === "document" && documentKeyOf(key).namespace === document.namespace ? key : undefined;
}

/** Returns JSON with sorted keys, so that equal values give equal text. */
export function canonicalJson(value: unknown): string {
  return JSON.stringify(value, (_key, member: unknown) => (isMap(member) ? sortedByKey(member) : member));
}

export function specOf({ spec }: KubernetesObject): Readonly<Record<string, unknown>> {
  return isMap(spec) ? spec : {};
}

export function podSpecPath({ kind }: Pick<ObjectKey, "kind">): readonly string[] {
  if (kind === "Pod") return ["spec"];
  return ["spec", ...(kind === "CronJob" ? ["jobTemplate", "spec"] : []), "template", "spec"];
}

/** Returns whether two forms of a workload agree in the part whose change replaces its pods. */
export function hasSamePod(before: KubernetesObject, after: KubernetesObject): boolean {
  const path = after.kind === "Pod" ? ["spec"] : podSpecPath(after).slice(0, -1);
  const podOf = (workload: KubernetesObject): unknown => valueAt(withDefaults(workload), ...path);
  return before === after || Bun.deepEquals(podOf(before), podOf(after));
}

/** Returns whether the workload runs to completion with an unchanged pod. A new template would run it again. */
export function isSameRun(before: KubernetesObject, after: KubernetesObject): boolean {
  // `muster apply` may change the pod of a Helm hook or of an expired Job, which then runs again.
  const part = after.metadata.annotations?.[hookAnnotation] === undefined ? ["spec"] : [];
  const podOf = (job: KubernetesObject): unknown => valueAt(withDefaults(job), "spec", "template", ...part);
  if (after.kind === "Job") return Bun.deepEquals(podOf(before), podOf(after));
  const { restartPolicy = "Always" } = specOf(after);
  const runsOnce = after.kind === "Pod" && restartPolicy !== "Always";
  return runsOnce && canonicalJson(before["spec"]) === canonicalJson(after["spec"]);
}

export function revisionOf(object: KubernetesObject): number {
  return Number(Bun.hash.xxHash64(canonicalJson(object)) % 1_000_000n);
}

export function formatRecord({
  object,
  managers,
  missing,
  isHeld,
  isPaused,
  translation,
  outdates,
  sources,
  ownDigest,
}: ObjectRecord): string {
  return canonicalJson({
    object,
    managers,
    missing,
    isHeld,
    isPaused,
    translation,
    outdates,
    sources,
    ownDigest,
  });
}

const recordSchema = v.pipe(
  v.string(),
  v.parseJson(),
  v.object({
    object: v.unknown(),
    managers: v.exactOptional(v.custom<Readonly<Record<string, unknown>>>(isMap)),
    missing: v.exactOptional(v.array(v.string())),
    isHeld: v.exactOptional(v.literal(true)),
    isPaused: v.exactOptional(v.literal(true)),
    translation: v.exactOptional(v.number()),
    outdates: v.exactOptional(v.array(v.string())),
    sources: v.exactOptional(v.array(v.string())),
    ownDigest: v.exactOptional(v.string()),
  }),
);

/** Returns undefined unless the text has a valid object. Any editor can store any text in a document. */
function parseRecord(text: string | undefined, namespace: string): ObjectRecord | undefined {
  const record = v.safeParse(recordSchema, text);
  if (!record.success) return undefined;
  const { object } = validateObject(record.output.object, { namespace });
  return object && { ...record.output, object };
}

export function objectInDocument(document: DocumentSpec): StoredObject | undefined {
  const key = objectKeyOf(document);
  const record = key && parseRecord(document.content, document.namespace);
  if (key === undefined || record === undefined || idOf(keyOf(record.object)) !== idOf(key)) return undefined;
  return { ...record, revision: revisionOf(record.object), application: document.application };
}

export function objectInDeployment(spec: DeploymentSpec): StoredObject | undefined {
  const record = parseRecord(spec.template.document, spec.namespace);
  if (record === undefined || !isWorkload(record.object)) return undefined;
  const { namespace, name } = record.object.metadata;
  if (namespace !== spec.namespace || name !== spec.name) return undefined;
  const object = record.isHeld === true ? record.object : withReplicas(record.object, spec);
  return { ...record, object, revision: revisionOf(object), application: spec.application };
}

/** Returns whether the kind has no field for a replica count or for stopping. */
export function lacksReplicaCount({ kind }: Pick<ObjectKey, "kind">): boolean {
  return kind === "Pod" || kind === "DaemonSet";
}

/** Returns the object with the count that `muster scale`, `muster stop` or the autoscaler has set. */
function withReplicas(object: KubernetesObject, { replicas, job }: DeploymentSpec): KubernetesObject {
  if (lacksReplicaCount(object) || (job?.paused === true && replicas > 0)) return object;
  const isJob = object.kind === "Job" || object.kind === "CronJob";
  const [field, value, absent] = isJob ? ["suspend", replicas === 0, false] : ["replicas", replicas, 1];
  const spec = specOf(object);
  return (spec[field] ?? absent) === value ? object : { ...object, spec: { ...spec, [field]: value } };
}
