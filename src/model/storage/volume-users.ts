/** The deployments that declare a volume, whether or not one of their replicas has it mounted now. */
import { isKnown, type ListedDeployment } from "../deployment/listed-deployment.ts";
import { isStopped } from "../deployment/replica-count.ts";
import { deploymentName } from "../deployment/spec.ts";
import { volumeName } from "../deployment/template.ts";
import { workloadOf } from "../deployment/workload.ts";
import type { NodeId } from "../ids.ts";
import { advise } from "../problems/advice-text.ts";
import type { Problem } from "../problems/problem.ts";
import type { DeploymentView, VolumeView } from "../views.ts";
import { storedUseOf, volumesOf, type Users } from "./volumes.ts";

export interface LocatedVolume extends Pick<VolumeView, "namespace" | "name" | "volume"> {
  /** Undefined for a CSI volume. */
  readonly node?: NodeId;
}

/** Returns the deployments whose next replica or run would mount the volume's data. Caches do not count. */
function volumeUsers(volume: LocatedVolume, deployments: readonly ListedDeployment[]): Users {
  const candidates = deployments.filter(
    ({ namespace, name }) => namespace === volume.namespace && name === (volume.name ?? name),
  );
  return {
    users: candidates.filter(isKnown).filter((view) => declares(view, volume)),
    unknown: candidates.filter((one) => !isKnown(one)),
  };
}

function declares(view: DeploymentView, located: LocatedVolume): boolean {
  const { volume, node } = located;
  if (view.status !== "active" || view.spec.template.oneOff !== undefined) return false;
  const replica = replicaOf(volume);
  const dataNodes = (view.homes ?? []).filter(
    (dataNode) => dataNode.replica === (replica ?? dataNode.replica),
  );
  // A deployment whose data is on other nodes does not use a volume of the same name on this one.
  if (node !== undefined && dataNodes.length > 0 && dataNodes.every((dataNode) => dataNode.node !== node))
    return false;
  if (node !== undefined) return storedUseOf(view.spec, replica ?? 0, located) !== undefined;
  return volumesOf(view.spec).some(
    (use) => use.storage === "csi" && use.name === located.name && volumeName(use, replica ?? 0) === volume,
  );
}

/** Returns the replica of a `perReplica` volume, such as 1 for `data.1`. */
export function replicaOf(volume: string): number | undefined {
  const [, index] = volume.split(".");
  return index === undefined ? undefined : Number(index);
}

/** Formats deployments of one namespace, as in `job backup, web (stopped)`. */
export function formatVolumeUsers(users: readonly DeploymentView[]): string {
  return users
    .map(
      ({ name, spec }) =>
        `${workloadOf(spec).kind === "job" ? "job " : ""}${name}${isStopped(spec) ? " (stopped)" : ""}`,
    )
    .join(", ");
}

/** Returns a phrase such as `declared by job backup`, or undefined if the volume is left over. */
export function formatDeclaration(
  volume: LocatedVolume,
  deployments: readonly ListedDeployment[],
): string | undefined {
  const {
    users,
    unknown: [unknown],
  } = volumeUsers(volume, deployments);
  if (users.length > 0) return `declared by ${formatVolumeUsers(users)}`;
  return unknown && `possibly declared by ${unknown.name}, whose voters do not respond`;
}

/**
 * Refuses the removal of a volume that a deployment may mount again without any action by a user. A deployment that
 * does not respond is no obstacle, because its cohort may be lost for good. The CLI warns about it instead.
 */
export function declaredVolumeProblem(
  volume: LocatedVolume,
  deployments: readonly ListedDeployment[],
): Problem | undefined {
  const users = volumeUsers(volume, deployments).users.filter((view) => mayMount(view, volume));
  const [first] = users;
  if (first === undefined) return undefined;
  return {
    code: "conflict",
    message: `volume ${volume.volume} in ${volume.namespace} was kept: it is declared by ${formatVolumeUsers(users)}`,
    ...advise`remove the volume from each such deployment, or stop the deployment first: ${{ kind: "stop", deployment: deploymentName(first) }} --wait`,
  };
}

function mayMount(view: DeploymentView, { volume, node }: LocatedVolume): boolean {
  const { spec, homes: dataNodes = [], obstacles = [], desired } = view;
  if (isStopped(spec)) return false;
  if (workloadOf(spec).kind === "job") return true;
  const local = dataNodes.filter((dataNode) => dataNode.node === node);
  // The status of a replica that its data's node refuses suggests the removal.
  if (obstacles.some((one) => one.kind === "data-refused" && one.nodeName === local[0]?.nodeName))
    return false;
  const replica = replicaOf(volume) ?? local[0]?.replica ?? 0;
  return replica < Math.max(desired, spec.scale?.max ?? 0);
}
