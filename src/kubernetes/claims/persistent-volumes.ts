/** Matches claims with PersistentVolumes, which only operators can read. */
import { posix } from "node:path";
import type { PersistentVolumeClaimSpec, PersistentVolumeSpec } from "kubernetes-types/core/v1";
import type { MusterClient } from "../../client/muster-client.ts";
import { order } from "../../manifest/canonical.ts";
import { keyOf, type KubernetesObject } from "../object.ts";
import { documentKeyOf, specOf } from "../objects/records.ts";
import { NamespaceSnapshot } from "../objects/snapshot.ts";
import { Field } from "../translate/field.ts";
import { quantityOf } from "../translate/pod/downward-api.ts";
import { matches, selectorOf } from "../translate/selectors.ts";
import { bindingOf, storageClassOf, type HostVolume } from "./binding.ts";
import { putObject } from "./stored-claims.ts";

export const volumeKind = "PersistentVolume";

export async function readClusterObjects(client: MusterClient, kind: string): Promise<NamespaceSnapshot> {
  const { namespace, name: prefix } = documentKeyOf({ kind, name: "" });
  const snapshot = new NamespaceSnapshot(namespace);
  for (const listed of await client.documents.list(namespace))
    if (listed.name.startsWith(prefix)) snapshot.setDocument(listed.name, await client.documents.get(listed));
  return snapshot;
}

/** Returns the volume that is reserved for the claim, or else the smallest one that fits. */
export function matchingVolume(
  claim: KubernetesObject,
  volumes: readonly KubernetesObject[],
): KubernetesObject | undefined {
  const wanted = new Field<PersistentVolumeClaimSpec>(specOf(claim), keyOf(claim), []);
  const { volumeName, accessModes = [], resources } = wanted.value ?? {};
  const bytes = (size: string | undefined): number => quantityOf(wanted.with(size)).value ?? 0;
  const fitting = volumes.flatMap((volume) => {
    const { claimRef, capacity, accessModes: modes = [], volumeMode }: PersistentVolumeSpec = specOf(volume);
    const { name, labels = {} } = volume.metadata;
    const size = bytes(capacity?.["storage"]);
    if (name !== (volumeName || name) || volumeMode === "Block") return [];
    if (claimRef?.name !== undefined)
      return claimRef.name === claim.metadata.name && claimRef.namespace === claim.metadata.namespace
        ? { volume, name, size: -1 }
        : [];
    const fits =
      storageClassOf(volume) === storageClassOf(claim) &&
      size >= bytes(resources?.requests?.["storage"]) &&
      accessModes.every((mode) => modes.includes(mode)) &&
      (name === volumeName || matches(selectorOf(wanted.get("selector")), new Map(Object.entries(labels))));
    return fits ? { volume, name, size } : [];
  });
  return fitting.toSorted((a, b) => a.size - b.size || order(a.name, b.name))[0]?.volume;
}

/** Returns undefined for a type of volume that Muster cannot mount. */
export function hostVolumeOf(volume: KubernetesObject, claim: string): HostVolume | undefined {
  const { hostPath, local, nodeAffinity }: PersistentVolumeSpec = specOf(volume);
  const source = hostPath ?? (local && { ...local, type: "local" });
  const terms = nodeAffinity?.required?.nodeSelectorTerms ?? [];
  return (
    source && {
      claim,
      name: volume.metadata.name,
      path: posix.resolve("/", source.path),
      type: source.type,
      terms,
    }
  );
}

/** Sets `claimRef`, which keeps the claims of other namespaces away. A deleted claim leaves only its name there. */
export async function reserveVolumes(
  client: MusterClient,
  snapshot: NamespaceSnapshot,
  claims: readonly KubernetesObject[],
): Promise<void> {
  let cluster: NamespaceSnapshot | undefined;
  for (const claim of claims) {
    const { hostVolumes: [host] = [], deletedAt } = bindingOf(claim);
    if (host === undefined || snapshot.documents.get(documentKeyOf(keyOf(claim)).name)?.byEditor) continue;
    cluster ??= await readClusterObjects(client, volumeKind);
    const volume = cluster.get({ kind: volumeKind, name: host.name })?.object;
    if (volume === undefined || matchingVolume(claim, [volume]) === undefined) continue;
    const claimRef = { ...keyOf(claim), uid: deletedAt === undefined ? claim.metadata.uid : undefined };
    await putObject(client, cluster, { ...volume, spec: { ...specOf(volume), claimRef } });
  }
}
