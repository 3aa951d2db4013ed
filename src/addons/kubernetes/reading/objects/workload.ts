/** A deployment as a Kubernetes workload: its object, and the pod template of each version. */
import type { PodTemplateSpec } from "kubernetes-types/core/v1";
import { memoized } from "../../../../kubernetes/memoized.ts";
import type { KubernetesObject } from "../../../../kubernetes/object.ts";
import { objectInDeployment } from "../../../../kubernetes/objects/records.ts";
import type { StoredObject } from "../../../../kubernetes/objects/stored-object.ts";
import { withDefaults } from "../../../../kubernetes/schema/defaults.ts";
import { mapAt, valueAt } from "../../../../kubernetes/schema/json.ts";
import { awardedHash } from "../../../../model/deployment/spec-version.ts";
import type { DeploymentSpec } from "../../../../model/deployment/spec.ts";
import type { VersionDocument } from "../../../../model/deployment/template-document.ts";
import { readyWithinMsDefault } from "../../../../model/deployment/update-policy.ts";
import type { DeploymentView, ReplicaView } from "../../../../model/views.ts";
import { isBeingRemoved } from "../../../../model/problems/diagnosis.ts";
import { workloadFromSpec } from "./from-spec.ts";
import { timestampOf, uidOf, type Cause } from "./metadata.ts";

export interface Version {
  readonly number: number;
  readonly declaredMs: number;
  /** Muster's template hashes. Versions that differ only in other objects, such as a ConfigMap, count as one. */
  readonly hashes: readonly string[];
  /** The suffix of the version's ReplicaSet or ControllerRevision. */
  readonly suffix: string;
  readonly template: PodTemplateSpec;
  readonly annotations: Readonly<Record<string, string>>;
}

export interface Workload {
  readonly view: DeploymentView;
  /** The object with defaults, and without a status. */
  readonly object: KubernetesObject;
  readonly desired: number;
  /** Why the deployment does not run the object's spec yet. */
  readonly blocked: Cause | undefined;
  readonly isStuck?: boolean;
  readonly recentlyStarted?: number;
  readonly current: Version;
  /** Newest first, including `current`. */
  readonly versions: readonly Version[];
}

/** Returns the object with defaults. The revision is in `resourceVersion`, where the cache adds the time. */
export const servedFormOf = memoized(({ object, revision }: StoredObject): KubernetesObject => {
  const served = withDefaults({
    ...object,
    metadata: { ...object.metadata, resourceVersion: String(revision) },
  });
  // Older clients require this field, and Kubernetes always sends it.
  return object.kind === "StatefulSet"
    ? { ...served, spec: { serviceName: "", ...mapAt(served, "spec") } }
    : served;
});

const parseSpec = memoized((spec: DeploymentSpec) => ({ stored: objectInDeployment(spec) }));

export function workloadOf(view: DeploymentView, documents: readonly VersionDocument[] = []): Workload {
  const { stored } = parseSpec(view.spec);
  const object = stored === undefined ? workloadFromSpec(view) : servedFormOf(stored);
  const { version = 1, declaredMs = 0, former = [] } = view.rollout ?? {};
  const current = versionOf({ version, declaredMs, templateHash: view.templateHash }, object);
  const versions = [current];
  for (const one of former.toReversed()) {
    if (stored === undefined) {
      versions.push({ ...versionOf(one, object), template: withImages(current.template, one.images) });
      continue;
    }
    const { document = "" } = documents.find(({ templateHash }) => templateHash === one.templateHash) ?? {};
    const old = objectInDeployment({ ...view.spec, template: { ...view.spec.template, document } });
    if (old === undefined) continue;
    const next = versionOf(one, servedFormOf(old));
    // Clients find the current ReplicaSet by comparing templates, so each template must occur once.
    const same = versions.find(({ template }) => Bun.deepEquals(template, next.template));
    if (same === undefined) versions.push(next);
    else same.hashes.push(one.templateHash);
  }
  const deletion = view.status === "active" ? {} : { deletionTimestamp: timestampOf(lastChangeMs(view)) };
  return {
    view,
    object: { ...object, metadata: { ...object.metadata, ...deletion } },
    desired: view.status === "active" ? Number(valueAt(object, "spec", "replicas") ?? view.desired) : 0,
    blocked: blockedBy(view, stored?.missing ?? []),
    current,
    versions,
  };
}

function blockedBy({ heldUpdate }: DeploymentView, missing: readonly string[]): Cause | undefined {
  if (missing.length > 0)
    return { reason: "MissingObjects", message: `waiting for ${missing.join(", ")} to be created` };
  return heldUpdate && { reason: "UpdateHeld", message: heldUpdate.reasons.join("; ") };
}

function versionOf(
  { version, declaredMs, templateHash }: { version: number; declaredMs: number; templateHash: string },
  object: KubernetesObject,
): Version & { readonly hashes: string[] } {
  const { "kubectl.kubernetes.io/last-applied-configuration": _applied, ...annotations } =
    object.metadata.annotations ?? {};
  const parent = object.kind === "CronJob" ? mapAt(object, "spec", "jobTemplate") : object;
  const template = object.kind === "Pod" ? mapAt(object) : mapAt(parent, "spec", "template");
  return {
    number: version,
    declaredMs,
    hashes: [templateHash],
    suffix: suffixOf(templateHash),
    template,
    annotations,
  };
}

function suffixOf(templateHash: string): string {
  return uidOf(templateHash).slice(-10);
}

function withImages(template: PodTemplateSpec, images: string): PodTemplateSpec {
  const containers = images
    .split(/,\s*/)
    .map((image, at) => ({ name: template.spec?.containers[at]?.name ?? `container-${at}`, image }));
  return { ...template, spec: { ...template.spec, containers } };
}

/** Returns the version with a template hash. A version whose object is unknown gets the current template. */
export function findVersion({ versions, current }: Workload, templateHash: string | undefined): Version {
  if (templateHash === undefined) return current;
  const hash = awardedHash(templateHash);
  return versions.find(({ hashes }) => hashes.includes(hash)) ?? { ...current, suffix: suffixOf(hash) };
}

/** Returns the replicas that Kubernetes counts: those that are neither terminating nor lost. */
export function activeReplicas({ replicas }: DeploymentView): readonly ReplicaView[] {
  return replicas.filter((one) => !isBeingRemoved(one) && one.phase !== "broken");
}

/**
 * Returns whether the progress deadline has passed in a case that the leader does not report as a failure: the
 * version cannot be scheduled, or it is the first version and has no ready replica.
 */
export function isStuck(
  { spec, rollout, running, replicas, unplaced }: DeploymentView,
  nowMs: number,
): boolean {
  if (rollout === undefined || spec.job !== undefined) return false;
  const limitMs = nowMs - (spec.update?.readyWithinMs ?? readyWithinMsDefault);
  if (rollout.declaredMs > limitMs) return false;
  if (rollout.status === "under-way" && unplaced.length > 0) return true;
  if (rollout.version > 1 || running > 0 || replicas.length === 0) return false;
  return replicas.every(
    ({ phase, sinceMs }) => phase === "backoff" || (phase !== "broken" && sinceMs < limitMs),
  );
}

/** Counts the ready replicas that have not run for `minReadySeconds`. A view lacks the time of becoming ready. */
export function countRecentlyStarted(view: DeploymentView, nowMs: number): number {
  const { watchMs = 0 } = view.spec.update ?? {};
  if (watchMs === 0) return 0;
  return activeReplicas(view).filter(({ ready, sinceMs }) => ready && nowMs < sinceMs + watchMs).length;
}

export function lastChangeMs({ replicas, rollout }: DeploymentView): number {
  return replicas.reduce((latest, { sinceMs }) => Math.max(latest, sinceMs), rollout?.declaredMs ?? 0);
}
