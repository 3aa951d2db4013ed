/** Replicas as Pods. */
import type { PodSpec } from "kubernetes-types/core/v1";
import type { KubernetesObject } from "../../../../kubernetes/object.ts";
import { listAt, mapAt, valueAt } from "../../../../kubernetes/schema/json.ts";
import { podIndexLabel, podNameLabel } from "../../../../kubernetes/translate/workload.ts";
import type { ReplicaView } from "../../../../model/views.ts";
import { isBeingRemoved } from "../../../../model/problems/diagnosis.ts";
import { versionHeader, versionLabels } from "./controllers.ts";
import { ownedBy, timestampOf, uidOf } from "./metadata.ts";
import { pendingStatus, podStatus, type Instance } from "./pod-status.ts";
import { activeReplicas, findVersion, type Version, type Workload } from "./workload.ts";
import { claimsOfPod } from "../../../../kubernetes/claims/template-claims.ts";

export interface ReplicaPod {
  readonly object: KubernetesObject;
  readonly replica: number;
  /** Undefined for a Pod that is not scheduled, and for a job's Pod after its try. */
  readonly instance: ReplicaView | undefined;
  /** The number of the job's run. */
  readonly run?: number | undefined;
}

export function podObject(
  workload: Workload,
  { template, declaredMs }: Version,
  instance: Instance | undefined,
  metadata: KubernetesObject["metadata"],
): KubernetesObject {
  const spec: PodSpec = template.spec ?? { containers: [] };
  const { annotations } = template.metadata ?? {};
  const creationTimestamp = timestampOf(instance?.sinceMs ?? declaredMs);
  return {
    apiVersion: "v1",
    kind: "Pod",
    metadata: {
      namespace: workload.view.namespace,
      creationTimestamp,
      ...(annotations && { annotations }),
      ...metadata,
    },
    spec: { ...spec, nodeName: instance?.nodeName ?? spec.nodeName },
    status: instance === undefined ? pendingStatus(workload, spec) : podStatus(instance, spec, metadata.uid),
  };
}

/** Returns the Pod of a workload whose kind is Pod. A replica of an earlier spec does not count. */
export function singlePodOf(workload: Workload): ReplicaPod {
  const { view, object, current, blocked } = workload;
  const instance = view.replicas
    .toSorted(byPrecedence)
    .find(({ templateHash }) => !blocked && templateHash === view.templateHash);
  return {
    object: podObject(workload, current, instance, object.metadata),
    replica: instance?.replica ?? 0,
    instance,
  };
}

/** Sorts terminating instances last, and otherwise the oldest first. A promise's id ends in a counter. */
function byPrecedence(a: ReplicaView, b: ReplicaView): number {
  return (
    Number(isBeingRemoved(a)) - Number(isBeingRemoved(b)) ||
    a.promise.localeCompare(b.promise, "en", { numeric: true })
  );
}

/**
 * Returns a Pod `NAME-REPLICA` for each wanted or running replica. While a replica has two instances, the
 * replacement has the suffix `-next`, until it takes the name and the terminating instance gets `-old`.
 */
export function podsOf(workload: Workload): readonly ReplicaPod[] {
  const { view, desired } = workload;
  const slots = Map.groupBy(view.replicas, ({ replica }) => replica);
  // A Deployment's update that cannot begin shows its reason in an additional pending Pod.
  const isBlocked = view.unplaced.length > 0 || workload.blocked !== undefined;
  const hasSurge =
    isBlocked &&
    workload.object.kind === "Deployment" &&
    desired > 0 &&
    activeReplicas(view).length === desired;
  for (let replica = 0; slots.size < desired + Number(hasSurge); replica++) {
    if (!slots.has(replica)) slots.set(replica, []);
    // An ordered StatefulSet's next Pod exists only once this one is ready.
    if (view.spec.ordinals === "ordered" && !slots.get(replica)?.some(({ ready }) => ready)) break;
  }
  return [...slots].flatMap(([replica, instances]) => {
    const [first, ...others] = instances.toSorted(byPrecedence);
    return [
      replicaPod(workload, replica, first, ""),
      ...others.map((one) => replicaPod(workload, replica, one, isBeingRemoved(one) ? "-old" : "-next")),
    ];
  });
}

function replicaPod(
  workload: Workload,
  replica: number,
  instance: ReplicaView | undefined,
  suffix: string,
): ReplicaPod {
  const { object: owner, view } = workload;
  const version = findVersion(workload, instance?.templateHash);
  const name = `${view.name}-${replica}${suffix}`;
  const isStateful = owner.kind === "StatefulSet";
  const object = podObject(workload, version, instance, {
    name,
    uid: uidOf(view.namespace, name, instance?.promise),
    labels: {
      ...versionLabels(workload, version),
      ...(isStateful && { [podNameLabel]: name, [podIndexLabel]: String(replica) }),
    },
    ownerReferences: ownedBy(owner.kind === "Deployment" ? versionHeader(workload, version) : owner),
    ...(instance &&
      isBeingRemoved(instance) && {
        deletionTimestamp: timestampOf(instance.sinceMs),
        deletionGracePeriodSeconds: Math.ceil(view.spec.template.stopTimeoutMs / 1_000),
      }),
  });
  if (!isStateful) return { object, replica, instance };
  const claims = listAt(owner, "spec", "volumeClaimTemplates").map((claim) => ({
    name: valueAt(claim, "metadata", "name"),
    persistentVolumeClaim: { claimName: claimName(workload, claim, replica) },
  }));
  const volumes = [...claims, ...listAt(object, "spec", "volumes")];
  const spec = {
    ...mapAt(object, "spec"),
    hostname: name,
    subdomain: valueAt(owner, "spec", "serviceName"),
    volumes,
  };
  return { object: { ...object, spec }, replica, instance };
}

function claimName({ view }: Workload, template: unknown, replica: number): string {
  return `${valueAt(template, "metadata", "name")}-${view.name}-${replica}`;
}

/** Returns the claims of a StatefulSet's pods, which are served until a reconciliation stores them. */
export function claimsOf({ object, view }: Workload): readonly KubernetesObject[] {
  const { creationTimestamp = timestampOf(0) } = object.metadata;
  return Array.from({ length: view.spec.replicas }, (_, replica) => claimsOfPod(object, replica))
    .flat()
    .map((claim) => ({
      ...claim,
      metadata: { ...claim.metadata, uid: uidOf(view.namespace, claim.metadata.name), creationTimestamp },
    }));
}
