/** Ties a claim to the identity of its data, because the name of its volume can come to mean other data. */
import type { MusterClient } from "../../client/muster-client.ts";
import { isAdopted } from "../../model/storage/data-identity.ts";
import { deploymentsOf } from "../../model/storage/volumes.ts";
import type { DeploymentView, VolumeView } from "../../model/views.ts";
import type { KubernetesObject } from "../object.ts";
import type { NamespaceSnapshot } from "../objects/snapshot.ts";
import { bindingOf, heldNameOf, volumeOf } from "./binding.ts";
import { isVolumeOf, mountsClaim } from "./stored-claims.ts";

export type FoundVolume = VolumeView & { readonly node: string };

export interface Listing {
  /** The volumes of the claim's namespace. */
  readonly all: readonly FoundVolume[];
  /** The names of the nodes that did not respond. */
  readonly down: readonly string[];
}

export async function listVolumes(client: MusterClient, namespace: string): Promise<Listing> {
  const { nodes, unreachable } = await client.allVolumes();
  const all = nodes.flatMap(({ node, volumes }) => volumes.map((one) => ({ ...one, node })));
  return { all: all.filter((one) => one.namespace === namespace), down: unreachable };
}

/** The claim has no data, or it is not certain which data is the claim's. */
const noData = "none";
/** The data's identity is unknown, because its node reported none. */
const unidentified = "unknown";

/** Returns the value for the claim's binding, or undefined while its data may exist but is not listed. */
export function identityOf(
  claim: KubernetesObject,
  snapshot: NamespaceSnapshot,
  { all, down }: Listing,
): string | undefined {
  const found = currentVolumesOf(claim, snapshot, all);
  if (found.length === 0)
    return down.length > 0 || workloadsOf(claim, snapshot).length > 0 ? undefined : noData;
  const [identity = unidentified, another] = new Set(found.flatMap((one) => identityIn(one) ?? []));
  return another === undefined && found.every(({ missing }) => missing !== "replaced") ? identity : noData;
}

/** Returns whether a volume with the claim's name has the claim's data. */
export function isBoundTo(claim: KubernetesObject, volume: VolumeView): boolean {
  const { identity } = bindingOf(claim);
  // The data returns when its disk is mounted again, so the next claim needs another name.
  if (volume.missing !== undefined) return false;
  if (identity !== unidentified) return identity !== undefined && identity === identityIn(volume);
  const present = identityIn(volume);
  return present === undefined || isAdopted(present);
}

/** An image shows the identities of its volumes only while it is mounted, but every copy has the image's lineage. */
function identityIn({ copy, identity }: VolumeView): string | undefined {
  return copy === undefined ? identity : `lineage ${copy.generation.lineage}`;
}

/** Returns the volumes with the claim's name, except abandoned ones on nodes that its deployments do not use. */
export function currentVolumesOf(
  claim: KubernetesObject,
  snapshot: NamespaceSnapshot,
  all: readonly FoundVolume[],
): readonly FoundVolume[] {
  const nodes = dataNodesOf(claim, snapshot);
  return all.filter((one) => isVolumeOf(claim, one) && (nodes.length === 0 || nodes.includes(one.node)));
}

/** Returns the Kubernetes workloads that mount the claim, or whose pod it is for. */
export function workloadsOf(
  claim: KubernetesObject,
  { deployments }: NamespaceSnapshot,
): readonly DeploymentView[] {
  const { member } = bindingOf(claim);
  return [...deployments.values()].filter(
    ({ name, spec }) =>
      spec.template.document !== undefined && (member ? name === member.set : mountsClaim(spec, claim)),
  );
}

function dataNodesOf(claim: KubernetesObject, snapshot: NamespaceSnapshot): readonly string[] {
  const { member, ...binding } = bindingOf(claim);
  const { namespace, deployments } = snapshot;
  const volume = heldNameOf(volumeOf(claim.metadata.name, binding));
  const holders = member
    ? []
    : deploymentsOf({ namespace, volume }, [...deployments.values()], {
        role: "stores",
        storage: "replicated",
      });
  return [...workloadsOf(claim, snapshot), ...holders]
    .flatMap(({ homes = [], copies = [] }) => [
      ...homes,
      ...copies.flatMap((slot) => slot.copies.map(({ node }) => ({ replica: slot.replica, node }))),
    ])
    .filter(({ replica }) => replica === (member?.replica ?? replica))
    .map(({ node }) => node);
}
