/** All objects that follow from one deployment. */
import { memoized } from "../../../../kubernetes/memoized.ts";
import type { HistoryEvent } from "../../../../model/cohort/event.ts";
import type { VersionDocument } from "../../../../model/deployment/template-document.ts";
import type { DeploymentView } from "../../../../model/views.ts";
import { controllerOf, versionObjectsOf } from "./controllers.ts";
import { cronJobObjectsOf, jobObjectsOf, type WorkloadObjects } from "./jobs.ts";
import { claimsOf, podsOf, singlePodOf } from "./pods.ts";
import { workloadOf, type Workload } from "./workload.ts";
import type { KubernetesObject } from "../../../../kubernetes/object.ts";
import { heldVolumeOf } from "../../../../model/storage/volume-holder.ts";
import { copyBytesOf } from "../../../../model/storage/replication.ts";
import { timestampOf, uidOf } from "./metadata.ts";

/** A deployment, with the details that requests have needed so far. */
export interface DeploymentState {
  readonly view: DeploymentView;
  readonly versions?: readonly VersionDocument[];
  readonly history?: readonly HistoryEvent[];
  /** The last view for which `isStuck` was true. */
  readonly stuckView?: DeploymentView;
  /** The last result of `countRecentlyStarted`. */
  readonly recentlyStarted?: number;
}

export interface DeploymentObjects extends WorkloadObjects {
  readonly workload: Workload;
}

export const deploymentObjectsOf = memoized(
  ({ view, versions, stuckView, recentlyStarted = 0 }: DeploymentState): DeploymentObjects => {
    const workload = { ...workloadOf(view, versions), isStuck: stuckView === view, recentlyStarted };
    const volume = heldVolumeOf(view.spec);
    if (volume !== undefined) {
      const object = sharedClaimOf(workload, volume);
      return {
        workload: { ...workload, object },
        objects: view.status === "active" ? [object] : [],
        pods: [],
      };
    }
    const { objects, pods } = workloadObjectsOf(workload);
    // As in Kubernetes' background deletion, the workload disappears at once and its Pods terminate.
    if (view.status !== "active")
      return {
        workload,
        objects: [],
        pods: pods.filter(({ instance }) => instance && instance.phase !== "broken"),
      };
    return { workload, objects, pods };
  },
);

/** A shared replicated volume appears as a claim, and has no Pod. */
function sharedClaimOf(
  { object, view: { id, namespace, spec, copies } }: Workload,
  name: string,
): KubernetesObject {
  const { creationTimestamp = timestampOf(0) } = object.metadata;
  const storage = `${Math.ceil(copyBytesOf(spec, copies) / 2 ** 20)}Mi`;
  return {
    apiVersion: "v1",
    kind: "PersistentVolumeClaim",
    metadata: { namespace, name, uid: uidOf(id, name), creationTimestamp },
    spec: { accessModes: ["ReadWriteOnce"], resources: { requests: { storage } } },
  };
}

function workloadObjectsOf(workload: Workload): WorkloadObjects {
  const { kind } = workload.object;
  if (kind === "Pod") return { objects: [], pods: [singlePodOf(workload)] };
  if (kind === "Job") return jobObjectsOf(workload);
  if (kind === "CronJob") return cronJobObjectsOf(workload);
  const pods = podsOf(workload);
  return {
    objects: [controllerOf(workload), ...versionObjectsOf(workload), ...claimsOf(workload)],
    pods,
  };
}

const suffixes: Readonly<Record<string, readonly RegExp[]>> = {
  Pod: [/-\d+(-next|-old)?$/, /-\d+-\d+$/],
  Job: [/-\d+$/],
  ReplicaSet: [/-[\da-f]{10}$/],
  ControllerRevision: [/-[\da-f]{10}$/],
};

/** Returns the names of the deployments from which an object with this name can follow. */
export function possibleOwners(kind: string, name: string): readonly string[] {
  const names = new Set([name, ...(suffixes[kind] ?? []).map((suffix) => name.replace(suffix, ""))]);
  return [...names].filter((one) => /^[a-z\d]([a-z\d-]{0,61}[a-z\d])?$/.test(one));
}
