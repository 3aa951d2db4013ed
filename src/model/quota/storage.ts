/**
 * How volumes count towards a storage quota. A volume counts once, from its declaration until its removal from
 * the disks. Plain volumes reserve nothing, so they do not count.
 */
import type { DeploymentSpec } from "../deployment/spec.ts";
import { omitUndefined } from "../omit-undefined.ts";
import { csiNeedOf, csiVolumesOf } from "../storage/csi.ts";
import { storageBytesDefault } from "../storage/replication.ts";

/** The space that a spec reserves for one CSI volume, or for its replicated volumes. */
export interface VolumeReservation {
  /** The name of the CSI volume. */
  readonly csi?: string;
  /** Includes all copies. 0 if the CSI driver chooses the size. */
  readonly bytes: number;
  readonly perReplica?: true;
  /** For a one-off run: the deployment to which the volume belongs. */
  readonly owner?: string;
}

/** A volume that exists, whether or not its deployment does. With neither `csi` nor `replica`, an old copy. */
export interface StoredVolume {
  readonly owner: string;
  /** The name of a CSI volume, with its replica's suffix. */
  readonly csi?: string;
  /** The replica of a replicated volume. */
  readonly replica?: number;
  readonly bytes: number;
}

export interface StorageDemand {
  readonly name: string;
  readonly replicas: number;
  readonly volumes: readonly VolumeReservation[];
}

const copiesPerReplica = 2;

export function reservationsOf(
  spec: Pick<DeploymentSpec, "name" | "template" | "storageBytes" | "holder">,
): readonly VolumeReservation[] {
  const { template, holder, storageBytes = storageBytesDefault } = spec;
  const owner = template.oneOff?.from;
  const created = csiVolumesOf(template).flatMap((mount) => {
    const { id, volume, perReplica } = csiNeedOf(spec, mount);
    return id === undefined
      ? { csi: volume, bytes: mount.csi.sizeBytes ?? 0, ...omitUndefined({ perReplica, owner }) }
      : [];
  });
  if (template.copies === undefined) return created;
  const bytes = storageBytes * copiesPerReplica;
  return [holder === undefined ? { bytes, perReplica: true } : { bytes }, ...created];
}

/** Joins the copies of each replica. A missing copy counts too, because a start would create it at full size. */
export function joinCopies(copies: readonly StoredVolume[]): readonly StoredVolume[] {
  return [...Map.groupBy(copies, ({ owner, replica }) => `${owner}/${replica}`).values()].flatMap((group) => {
    const [first] = group;
    if (first?.replica === undefined) return group;
    const largest = Math.max(...group.map(({ bytes }) => bytes));
    return { ...first, bytes: largest * Math.max(copiesPerReplica, group.length) };
  });
}

/** Returns a deployment's storage, and the number of its future CSI volumes whose size is unknown. */
export function storageOf(
  { name, replicas, volumes }: StorageDemand,
  stored: readonly StoredVolume[],
): { readonly storageBytes: number; readonly unsizedVolumes?: number } {
  const own = stored.filter(({ owner }) => owner === name);
  let bytes = own.reduce((sum, one) => sum + one.bytes, 0);
  let unsizedVolumes = 0;
  for (const reserved of largestOfEach(volumes)) {
    if (stored.some(({ owner, csi }) => owner === reserved.owner && csi === reserved.csi)) continue;
    const count = reserved.perReplica === true ? replicas : 1;
    const existing = own.filter((one) => (replicaOf(one, reserved) ?? count) < count);
    const missing = Math.max(0, count - existing.length);
    bytes += missing * reserved.bytes;
    for (const one of existing) bytes += Math.max(0, reserved.bytes - one.bytes);
    if (reserved.bytes === 0) unsizedVolumes += missing;
  }
  return {
    storageBytes: Math.min(bytes, Number.MAX_SAFE_INTEGER),
    ...(unsizedVolumes > 0 && { unsizedVolumes }),
  };
}

/** Returns whether `after` has a volume that `before` lacks, or a larger one. */
export function reservesMore(before: StorageDemand | undefined, after: StorageDemand): boolean {
  return after.volumes.some((wanted) => {
    if (wanted.perReplica === true && after.replicas === 0) return false;
    if (before === undefined || (wanted.perReplica === true && after.replicas > before.replicas)) return true;
    const fits = (bytes: number): boolean => (wanted.bytes === 0 ? bytes === 0 : wanted.bytes <= bytes);
    return !before.volumes.some((one) => keyOf(one) === keyOf(wanted) && fits(one.bytes));
  });
}

/** A held update can reserve the same volume as the current version. */
function largestOfEach(volumes: readonly VolumeReservation[]): Iterable<VolumeReservation> {
  return new Map(volumes.toSorted((a, b) => a.bytes - b.bytes).map((one) => [keyOf(one), one])).values();
}

function keyOf({ csi, perReplica, owner }: VolumeReservation): string {
  return [csi, perReplica, owner].join("/");
}

/** Returns undefined if the reservation is for another volume. */
function replicaOf(stored: StoredVolume, { csi, perReplica }: VolumeReservation): number | undefined {
  if (csi === undefined) return stored.replica;
  if (perReplica !== true) return stored.csi === csi ? 0 : undefined;
  return stored.csi?.startsWith(`${csi}.`) === true ? Number(stored.csi.slice(csi.length + 1)) : undefined;
}
