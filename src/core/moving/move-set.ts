/**
 * Computes the move set: the volumes and replicas that must move together. A replica moves with all its
 * volumes, and a volume with all replicas that mount it.
 */
import type { NodeId } from "../../model/ids.ts";
import type {
  MoveSet,
  MoveSetVolume,
  MoveRequest,
  MovedDeployment,
} from "../../model/storage/volume-move.ts";
import { localVolumeMountsOf, sharedVolumesOf } from "../../model/deployment/template.ts";
import type { DeploymentView } from "../../model/views.ts";

export type MovableDeployment = Pick<
  DeploymentView,
  "id" | "namespace" | "name" | "spec" | "homes" | "replicas"
>;

export interface Holdings {
  readonly node: NodeId;
  /** All volumes on the node. */
  readonly stored: readonly MoveSetVolume[];
  /** The deployments in the request's namespace. */
  readonly deployments: readonly MovableDeployment[];
}

export function moveSetOf(
  { namespace, name, replica, volume }: MoveRequest,
  { node, stored, deployments }: Holdings,
): Omit<MoveSet, "epochs"> {
  const here = stored.filter(({ owner }) => owner.namespace === namespace);
  const located = deployments.map((one) => withDataOn(node, here, one));
  const present = located.filter((one) => slotsOn(one, node).length > 0);
  const movers = new Set(present.filter((one) => one.name === name));
  const shared = new Set(volume === undefined ? [] : [`${namespace}/${volume}`]);
  for (let count = -1; count < movers.size + shared.size;) {
    count = movers.size + shared.size;
    for (const one of present) {
      const mounted = sharedVolumesOf(one.spec);
      if (mounted.some((each) => shared.has(each))) movers.add(one);
      if (movers.has(one)) for (const each of mounted) shared.add(each);
    }
  }
  const volumes = here.filter(
    (one) => one.owner.name === undefined && shared.has(`${namespace}/${one.volume}`),
  );
  const movedDeployments = [...movers].map((one): MovedDeployment => {
    const all = slotsOn(one, node);
    const slots =
      replica !== undefined && hasSeparateData(one) ? all.filter((slot) => slot === replica) : all;
    const own = here.filter(({ owner }) => owner.deployment === one.id);
    volumes.push(...own.filter((each) => movesWith(each.volume, one, slots, slots.length === all.length)));
    return { deployment: one.id, namespace, name: one.name, slots };
  });
  return { volumes, parties: movedDeployments };
}

/**
 * Corrects the data nodes of a deployment whose own and shared volumes are both here. A merge of lineages can drop
 * the entry of an earlier move, and an idle deployment learns of that move only with its next award.
 */
function withDataOn(node: NodeId, here: readonly MoveSetVolume[], one: MovableDeployment): MovableDeployment {
  const mounted = sharedVolumesOf(one.spec);
  const hasShared = here.some(
    ({ owner, volume }) => owner.name === undefined && mounted.includes(`${owner.namespace}/${volume}`),
  );
  if (!hasShared || !here.some(({ owner }) => owner.deployment === one.id)) return one;
  return { ...one, homes: (one.homes ?? []).map((home) => ({ ...home, node })) };
}

/** Returns the slots that have data on the node, or whose replica is about to write its first data there. */
function slotsOn({ homes: dataNodes = [], replicas }: MovableDeployment, node: NodeId): readonly number[] {
  const beginning = replicas.filter(
    ({ replica, phase }) => phase !== "broken" && !dataNodes.some((dataNode) => dataNode.replica === replica),
  );
  const slots = [...dataNodes, ...beginning].filter((one) => one.node === node).map(({ replica }) => replica);
  return [...new Set(slots)].toSorted((a, b) => a - b);
}

/** Returns true if no two replicas of the deployment mount the same data. */
function hasSeparateData({ spec }: MovableDeployment): boolean {
  return localVolumeMountsOf(spec.template).every(
    ({ cache, shared, perReplica }) => cache === true || (perReplica === true && shared !== true),
  );
}

/**
 * Returns true if the volume moves with these slots. A volume that the current version does not mount moves
 * with the last replica, because a rollback may need it.
 */
function movesWith(
  volume: string,
  mover: MovableDeployment,
  slots: readonly number[],
  areAll: boolean,
): boolean {
  const [name, suffix] = volume.split(".");
  const mounts = localVolumeMountsOf(mover.spec.template).filter((mount) => mount.volume === name);
  if (mounts.length > 0 && mounts.every(({ cache }) => cache === true)) return false;
  if (suffix === undefined) return areAll;
  const slot = Number(suffix);
  // If a slot's data is on another node, the slot's volume on this node is an outdated copy and does not
  // move.
  return slots.includes(slot) || (areAll && mover.homes?.some(({ replica }) => replica === slot) !== true);
}
