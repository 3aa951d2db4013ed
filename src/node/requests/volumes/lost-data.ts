/**
 * Lookup of the data that the directory lists for a deployment on one machine, when that machine is
 * permanently gone or no longer has the data.
 */
import type { DeploymentKey } from "../../../api/deployments.ts";
import { advise, briefly, removeVolumeCommand } from "../../../model/problems/advice-text.ts";
import { isSameName } from "../../../model/fleet/member.ts";
import type { NodeId } from "../../../model/ids.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { deploymentName, type DeploymentSpec } from "../../../model/deployment/spec.ts";
import {
  localVolumeMountsOf,
  keepsData,
  keepsOwnData,
  sharedVolumesOf,
} from "../../../model/deployment/template.ts";
import type { VolumeView } from "../../../model/views.ts";
import type { Advised } from "../../../model/problems/advice.ts";
import { removeDataAdvice } from "../../../model/scheduling/unschedulable.ts";
import { deploymentIdOf } from "../../../wire/encoding/digest.ts";
import { volumesOn } from "../../containers/volumes-on.ts";
import type { DataLocations } from "../../fleet/directory/data-locations.ts";
import type { VolumeLocations } from "../../fleet/directory/volume-locations.ts";
import type { Peers } from "../../peers/peers.ts";
import type { Discovery } from "../../fleet/discovery/discovery.ts";
import { membersNamed } from "../../fleet/node-settings/run-on-node.ts";
import type { SharedVolume } from "../../../model/scheduling/offers.ts";
import { immovablePathsOf } from "../../../model/storage/replica-data.ts";
import type { DeploymentView } from "../../../model/views.ts";

export type NamedVolume = Pick<VolumeView, "namespace" | "name" | "volume">;

export interface LostDataPorts {
  readonly peers: Peers;
  readonly dataPlaces: Pick<DataLocations, "of" | "unregister">;
  readonly volumeLocations: Pick<VolumeLocations, "of" | "abandon">;
  readonly discovery: Discovery;
}

export interface LostData {
  readonly node: NodeId;
  /** The shared volumes that were on the node. */
  readonly volumes: readonly SharedVolume[];
  /** Marks the data as gone in the directory, so that no replica waits for the node any more. */
  readonly giveUp: () => Promise<void>;
}

/**
 * Returns the data that the deployment can abandon on `node`, or an error. `spec` is the deployment's current
 * spec, if the deployment exists.
 */
export async function lostData(
  { dataPlaces, volumeLocations, discovery, peers }: LostDataPorts,
  key: DeploymentKey,
  node: string,
  spec: DeploymentSpec | undefined,
  view: DeploymentView | undefined,
): Promise<Outcome<LostData, Problem>> {
  const deployment = deploymentIdOf(key.namespace, key.name);
  const volumes = spec === undefined ? [] : sharedVolumesOf(spec);
  const sharedLocations = await Promise.all(volumes.map((volume) => volumeLocations.of(volume)));
  const locations = await dataPlaces.of(deployment);
  const { rows, coverage } = await membersNamed(discovery, node);
  const message = `cannot determine whether ${node} is up, because a part of the fleet did not respond`;
  if (rows.length === 0 && coverage < 1) return refused({ code: "unreachable", message, next: "try again" });
  // Files outside volumes may have no entry in the directory.
  const homes = view !== undefined && immovablePathsOf(view).length > 0 ? (view.homes ?? []) : [];
  const all = [...locations, ...sharedLocations, ...homes];
  // A replacement machine may have the name of the lost one.
  const hasData = ({ id }: { readonly id: NodeId }): boolean => all.some((place) => place?.node === id);
  const matches = rows.filter(
    ({ id, name }) => isSameName(name, node) || (node.length >= 8 && (discovery.isPartial || id === node)),
  );
  const known = matches.find(hasData) ?? matches[0];
  const named = all.find((place) => node.length >= 8 && place?.node.startsWith(node) === true);
  const id = known?.id ?? named?.node;
  const places = locations.filter((place) => place.node === id);
  const isUp = known?.status === "alive" || known?.status === "suspect";
  const held =
    isUp && spec !== undefined ? await volumesOn(peers, known.id).catch(() => undefined) : undefined;
  // `isRemoved` is true if the machine is up and no longer has the volumes. The cohort may not have been
  // notified of their removal.
  const isRemoved =
    spec !== undefined && held !== undefined && keepsData(spec.template) && !hasDataAmong(spec, held);
  const isHome = homes.some((home) => home.node === id);
  if (id === undefined || (places.length === 0 && volumes.length === 0 && !isRemoved && !isHome))
    return refused({
      code: "not-found",
      message: `${deploymentName(key)} has no known data on ${node}`,
      ...advise`${briefly({ kind: "inspect", deployment: deploymentName(key) })} shows which machine a replica is waiting for`,
    });
  // Another deployment may have abandoned the shared volume, which was then created elsewhere.
  const isMoved = sharedLocations.some((location) => location !== undefined && location.node !== id);
  // No command removes the files of a bind mount, so the user may abandon them on a machine that is up.
  const isOutsideVolumes = isHome && spec !== undefined && !keepsData(spec.template);
  if (isUp && isOutsideVolumes && view?.replicas.some((one) => one.node === id) === true)
    return refused({
      code: "conflict",
      message: `cannot abandon the data of ${deploymentName(key)}: a replica is using it on ${known.name}`,
      ...advise`first run ${{ kind: "stop", deployment: deploymentName(key) }} --wait`,
    });
  if (isUp && !isMoved && !isRemoved && !isOutsideVolumes)
    return refused({
      code: "conflict",
      message: `cannot abandon the data of ${deploymentName(key)}: node ${known.name} is up and still has the data`,
      ...removalAdvice(
        key,
        known.name,
        spec === undefined ? [] : (held ?? []).filter((one) => hasDataAmong(spec, [one])),
      ),
    });
  const giveUp = async (): Promise<void> => {
    await Promise.all([
      ...places.map((place) => dataPlaces.unregister(deployment, place)),
      ...volumes.map((volume) => volumeLocations.abandon(volume, id)),
    ]);
  };
  return ok({ node: id, giveUp, volumes: volumes.filter((_, at) => sharedLocations[at]?.node === id) });
}

/** Returns the commands that discard a deployment's volumes on a machine that is up. */
function removalAdvice(key: DeploymentKey, nodeName: string, volumes: readonly NamedVolume[]): Advised {
  if (volumes.length === 0) return removeDataAdvice(nodeName);
  const next = volumes.map((one) => removeVolumeCommand(one, one.volume)).join(" && ");
  const remove: Advised = { next, helps: [{ kind: "remove-data", nodeName }] };
  return advise`to discard the data, run ${{ kind: "stop", deployment: deploymentName(key) }} --wait, and then on ${nodeName}: ${remove}`;
}

/** Returns true if all of the deployment's data is in these shared volumes. */
export function hasOnly(spec: DeploymentSpec | undefined, volumes: readonly SharedVolume[]): boolean {
  if (spec === undefined || keepsOwnData(spec.template)) return false;
  const shared = sharedVolumesOf(spec);
  return shared.length > 0 && shared.every((volume) => volumes.includes(volume));
}

/** Returns true if one of a machine's volumes holds data of the deployment. */
export function hasDataAmong(spec: DeploymentSpec, volumes: readonly NamedVolume[]): boolean {
  const mounts = localVolumeMountsOf(spec.template);
  return volumes.some(({ namespace, name, volume }) => {
    if (namespace !== spec.namespace) return false;
    if (name === undefined) return sharedVolumesOf(spec).includes(`${namespace}/${volume}`);
    // A volume that the spec does not mount still counts as data, because a rollback may mount it again.
    const isCache = mounts.some((mount) => mount.cache === true && mount.volume === volume.split(".")[0]);
    return name === spec.name && !isCache;
  });
}
