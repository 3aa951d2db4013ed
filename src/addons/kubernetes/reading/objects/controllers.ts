/** The status of workloads that keep replicas running, and their versions as ReplicaSets and ControllerRevisions. */
import { formatReason, formatSchedulingReasons } from "../../../../format/event-cause.ts";
import type { KubernetesObject } from "../../../../kubernetes/object.ts";
import { mapAt, valueAt } from "../../../../kubernetes/schema/json.ts";
import type { DeploymentView, ReplicaView } from "../../../../model/views.ts";
import { condition, ownedBy, timestampOf, uidOf, type Cause } from "./metadata.ts";
import { activeReplicas, findVersion, lastChangeMs, type Version, type Workload } from "./workload.ts";
import { trialMsOf } from "../../../../model/deployment/trial.ts";

const revisionAnnotation = "deployment.kubernetes.io/revision";

interface Progress {
  readonly replicas: number;
  readonly ready: number;
  readonly updated: number;
  readonly available: number;
  readonly isComplete: boolean;
  readonly failure: Cause | undefined;
}

function updatedReplicas({ view, blocked }: Workload): readonly ReplicaView[] {
  return activeReplicas(view).filter(({ templateHash }) => !blocked && templateHash === view.templateHash);
}

function countReady(replicas: readonly ReplicaView[]): number {
  return replicas.filter(({ ready }) => ready).length;
}

/** Returns whether the version has failed, or may yet fail by its requests. All its replicas may be ready. */
function isInDoubt({ awaitsTraffic, rollout, templateHash }: DeploymentView): boolean {
  return awaitsTraffic === true || rollout?.failure?.templateHash === templateHash;
}

function progressOf(workload: Workload): Progress {
  const { view, desired, blocked } = workload;
  const active = activeReplicas(view);
  const [replicas, ready, updated] = [active.length, countReady(active), updatedReplicas(workload).length];
  const { failure, status } = view.rollout ?? {};
  const stuck = workload.isStuck
    ? formatSchedulingReasons(view.unplaced) || "no replica has become ready in time"
    : undefined;
  const cause = failure?.templateHash === view.templateHash ? formatReason(failure.cause) : stuck;
  const hasFailed = cause !== undefined && desired > 0 && !blocked;
  // The leader ends the rollout when the last replica has passed its trial, which minReadySeconds sets.
  const isOnTrial = status === "under-way" && trialMsOf(view.spec) > 0;
  const isMonitored = updated === replicas && (isOnTrial || isInDoubt(view));
  const settled = ready - (workload.recentlyStarted ?? 0);
  const available = isMonitored ? Math.min(settled, Math.max(0, desired - 1)) : settled;
  return {
    replicas,
    ready,
    updated,
    available,
    isComplete: !blocked && !hasFailed && [replicas, updated, available].every((count) => count === desired),
    failure: hasFailed ? { reason: "ProgressDeadlineExceeded", message: cause } : undefined,
  };
}

export function controllerOf(workload: Workload): KubernetesObject {
  const { object, view, blocked, current } = workload;
  const { generation = 1, annotations } = object.metadata;
  const progress = progressOf(workload);
  const isDeployment = object.kind === "Deployment";
  const conditions = [
    ...(isDeployment ? [availability(workload, progress)] : []),
    ...(isDeployment || progress.failure ? [progression(workload, progress)] : []),
    ...(blocked ? [condition("ReplicaFailure", true, lastChangeMs(view), blocked)] : []),
  ];
  // Every client waits while the observed generation is behind, even for a workload without replicas.
  const status = {
    observedGeneration: blocked ? generation - 1 : generation,
    ...countsOf(workload, progress),
    conditions,
  };
  const revision = isDeployment && {
    annotations: { ...annotations, [revisionAnnotation]: String(current.number) },
  };
  return { ...object, metadata: { ...object.metadata, ...revision }, status };
}

function countsOf(workload: Workload, { replicas, ready, updated, available }: Progress): object {
  const { object, view, desired, current } = workload;
  const unavailable = Math.max(0, desired - available) || undefined;
  const counts = { replicas, readyReplicas: ready, availableReplicas: available, updatedReplicas: updated };
  if (object.kind === "Deployment") return { ...counts, unavailableReplicas: unavailable };
  const old = activeReplicas(view).filter(({ templateHash }) => templateHash !== view.templateHash);
  if (object.kind === "StatefulSet")
    return {
      ...counts,
      // kubectl and Helm ignore a StatefulSet's available replicas.
      ...(ready === desired && available < ready && { updatedReplicas: Math.min(updated, available) }),
      currentReplicas: old.length || updated,
      currentRevision: versionName(workload, findVersion(workload, old[0]?.templateHash)),
      updateRevision: versionName(workload, current),
      collisionCount: 0,
    };
  if (object.kind !== "DaemonSet") return replicaSetCounts(replicas, ready);
  // A DaemonSet counts nodes, and a node is updated once its old replica is gone.
  const nodes = [...Map.groupBy(activeReplicas(view), ({ node }) => node).values()];
  const numberReady = nodes.filter((onNode) => countReady(onNode) > 0).length;
  return {
    desiredNumberScheduled: desired,
    currentNumberScheduled: nodes.length,
    updatedNumberScheduled: Math.min(updated, nodes.length - new Set(old.map(({ node }) => node)).size),
    numberReady,
    numberAvailable: Math.min(numberReady, available),
    numberUnavailable: unavailable,
    numberMisscheduled: view.replicas.filter(({ misfit }) => misfit !== undefined).length,
  };
}

function replicaSetCounts(replicas: number, ready: number): object {
  return { replicas, fullyLabeledReplicas: replicas, readyReplicas: ready, availableReplicas: ready };
}

/** Resolves a count or a percentage of `total`. The caller rounds the result. */
export function shareOf(value: unknown, total: number): number {
  return (typeof value === "string" ? (Number.parseInt(value, 10) * total) / 100 : Number(value)) || 0;
}

function availability({ object, view, desired, recentlyStarted = 0 }: Workload, { ready }: Progress): object {
  const tolerated = Math.floor(
    shareOf(valueAt(object, "spec", "strategy", "rollingUpdate", "maxUnavailable"), desired),
  );
  const isAvailable = ready - recentlyStarted >= Math.max(desired - tolerated, Math.min(1, desired));
  const reason = isAvailable ? "MinimumReplicasAvailable" : "MinimumReplicasUnavailable";
  return condition("Available", isAvailable, lastChangeMs(view), {
    reason,
    message: `${ready} of ${desired} replicas are ready`,
  });
}

function progression(
  { view, desired, current }: Workload,
  { failure, isComplete, updated }: Progress,
): object {
  const message = `${updated} of ${desired} replicas have revision ${current.number}`;
  const cause = failure ?? { reason: isComplete ? "NewReplicaSetAvailable" : "ReplicaSetUpdated", message };
  const isPaused = view.rollout?.status === "paused" && !failure && !isComplete;
  return {
    ...condition("Progressing", !failure, current.declaredMs, cause),
    ...(isPaused && { status: "Unknown", reason: "DeploymentPaused" }),
  };
}

function versionName({ view }: Workload, { suffix }: Version): string {
  return `${view.name}-${suffix}`;
}

/** Returns the labels of a version's pods. */
export function versionLabels(workload: Workload, version: Version): Record<string, string> {
  const { kind } = workload.object;
  return {
    ...version.template.metadata?.labels,
    ...(kind === "Deployment" && { "pod-template-hash": version.suffix }),
    ...(kind === "DaemonSet" && { "controller-revision-hash": version.suffix }),
    ...(kind === "StatefulSet" && { "controller-revision-hash": versionName(workload, version) }),
  };
}

/** Returns the kind and the metadata of a version's object. */
export function versionHeader(workload: Workload, version: Version): KubernetesObject {
  const { object, view } = workload;
  const isDeployment = object.kind === "Deployment";
  const metadata = {
    namespace: view.namespace,
    name: versionName(workload, version),
    uid: uidOf(object.metadata.uid, version.suffix),
    generation: 1,
    creationTimestamp: timestampOf(version.declaredMs),
    labels: versionLabels(workload, version),
    annotations: {
      ...version.annotations,
      ...(isDeployment && { [revisionAnnotation]: String(version.number) }),
    },
    ownerReferences: ownedBy(object),
  };
  return { apiVersion: "apps/v1", kind: isDeployment ? "ReplicaSet" : "ControllerRevision", metadata };
}

export function versionObjectsOf(workload: Workload): readonly KubernetesObject[] {
  const { object, versions } = workload;
  if (object.kind === "Deployment") return versions.map((version) => replicaSetOf(workload, version));
  if (object.kind !== "StatefulSet" && object.kind !== "DaemonSet") return [];
  return versions.map((version) => ({
    ...versionHeader(workload, version),
    revision: version.number,
    data: { spec: { template: { $patch: "replace", ...version.template } } },
  }));
}

function replicaSetOf(workload: Workload, version: Version): KubernetesObject {
  const { object, view, current, desired } = workload;
  const { template, suffix } = version;
  const own = activeReplicas(view).filter(
    ({ templateHash }) => findVersion(workload, templateHash) === version,
  );
  const selector = mapAt(object, "spec", "selector");
  // Helm 3 reads only this count.
  const readyMax = version === current && isInDoubt(view) ? Math.max(0, desired - 1) : Infinity;
  const ready = Math.min(readyMax, countReady(version === current ? updatedReplicas(workload) : own));
  return {
    ...versionHeader(workload, version),
    spec: {
      replicas: version === current ? desired : own.length,
      selector: {
        ...selector,
        matchLabels: { ...mapAt(selector, "matchLabels"), "pod-template-hash": suffix },
      },
      template: { ...template, metadata: { ...template.metadata, labels: versionLabels(workload, version) } },
    },
    status: { observedGeneration: 1, ...replicaSetCounts(own.length, ready) },
  };
}
