/** The checks that keep a replica from starting on an empty or obsolete volume while its data is elsewhere. */
import type { PromiseTerms } from "../../model/cohort/promise.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { localVolumeMountsOf, isHolderTemplate } from "../../model/deployment/template.ts";
import type { CopyMetadata } from "../../model/storage/replication.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { placeOfVolume, type VolumePlace } from "../promises/spec/volume-locations.ts";
import { queryTimeoutMs } from "./link.ts";
import type { LocalCopies } from "./local-copies.ts";
import { plainVolumesOf, volumeNamesOf, type PlainVolumes } from "./plain-volumes.ts";
import type { ReplicationPorts } from "./replication-ports.ts";

/** Rejects if an image has, or is getting, the data of a shared volume or of a one-off run's volume. */
export async function checkBorrowed(
  { disks, volumes: store, imageOwners }: ReplicationPorts,
  copies: LocalCopies,
  terms: PromiseTerms,
): Promise<void> {
  for (const mount of localVolumeMountsOf(terms.template)) {
    const place = placeOfVolume(terms, mount);
    const { owner, volume } = place;
    if (mount.cache === true || owner.deployment === terms.deployment) continue;
    const pending = [...copies.pending];
    // A damaged copy must not stop the replicas of other deployments.
    const stored = (await disks.list().catch(() => [])).filter(({ setAsideMs }) => setAsideMs === undefined);
    const copy = [...pending, ...stored.map(({ metadata }) => metadata)].find((one) => converts(one, place));
    if (copy !== undefined)
      throw new Error(
        `waiting for a replica of ${deploymentName(copy)} to finish ${copy.conversion} volume ${volume}`,
      );
    if ((await plainVolumesOf(store, owner, [volume])).names.length > 0) continue;
    for (const { deployment, reason } of await imageOwners.of(owner.namespace, volume))
      if (mount.shared === true || deployment === owner.deployment) throw new Error(reason);
  }
}

/** Rejects if a holder would start empty while a deployment's image has a volume of the same name. */
export async function checkUnowned({ imageOwners }: ReplicationPorts, terms: PromiseTerms): Promise<void> {
  for (const volume of isHolderTemplate(terms.template) ? volumeNamesOf(terms) : [])
    for (const { deployment, reason } of await imageOwners.of(terms.namespace, volume))
      if (deployment !== terms.deployment) throw new Error(reason);
}

function converts(copy: CopyMetadata, { owner, volume }: VolumePlace): boolean {
  if (copy.conversion !== "importing" && copy.conversion !== "exporting") return false;
  if (owner.name !== undefined) return copy.deployment === owner.deployment && copy.volumes.includes(volume);
  return copy.namespace === owner.namespace && copy.sharedSources?.includes(volume) === true;
}

/** Rejects if a volume that is not among `existing` has plain data here, or on a node that responds. */
export async function checkAdded(
  { dataPlaces, peers, nameOf }: ReplicationPorts,
  plain: PlainVolumes,
  terms: PromiseTerms,
  existing: readonly string[],
): Promise<void> {
  const volumes = volumeNamesOf(terms).filter((volume) => !existing.includes(volume));
  if (volumes.length === 0) return;
  const { own, shared } = await plain.sources(volumes);
  const found = [...own.map((volume) => ({ volume, node: peers.self })), ...shared];
  const { deployment, namespace, replica } = terms;
  for (const { node, isGone } of await dataPlaces.ofReplica(deployment, replica)) {
    if (isGone || node === peers.self) continue;
    const response = await peers
      .call(node, methods.inspectCopy, { deployment, namespace, replica, volumes }, queryTimeoutMs)
      .catch(() => undefined);
    if (response?.ok === true) found.push(...response.value.plainVolumes.map((volume) => ({ volume, node })));
  }
  const [first] = found;
  if (first === undefined) return;
  const where = nameOf(first.node);
  const move = first.node === peers.self ? "" : `undo this change, move the replica to ${where}, `;
  throw new Error(
    `volume ${first.volume} has data on ${where} that is not replicated; to include the data, ${move}apply the deployment once without copies and then with copies again, or else give the volume another name`,
  );
}

/** Returns the name that a volume has if `perReplica` is changed. */
export function otherNameOf(volume: string, replica: number): string {
  const [name = volume, suffix] = volume.split(".");
  return suffix === undefined ? `${name}.${replica}` : name;
}

/** Rejects if a volume is among `existing` only under its other name. */
export function checkPerReplica(terms: PromiseTerms, existing: readonly string[]): void {
  const volumes = volumeNamesOf(terms);
  for (const volume of volumes) {
    const other = otherNameOf(volume, terms.replica);
    if (!existing.includes(volume) && existing.includes(other) && !volumes.includes(other))
      throw new Error(
        `volume ${volume} would start without the data of ${other}, because perReplica has changed; change it back, or give the new volume another name, mount both and copy the files`,
      );
  }
}
