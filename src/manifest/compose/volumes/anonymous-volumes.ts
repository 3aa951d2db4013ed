/**
 * Adds a data volume to a well-known database image if the service mounts none.
 *
 * An apply gives every other `VOLUME` a volume. These paths are fixed, because existing volumes and backups are named
 * after them, whereas the images declare other paths from version to version, or none.
 */
import type { ReplicaTemplate } from "../../../model/deployment/spec.ts";
import { localVolumeMountsOf, type VolumeMount } from "../../../model/deployment/template.ts";
import type { DraftValue } from "../services/draft.ts";
import { ownVolume } from "./mount-lists.ts";
import type { TextTree } from "../files/tree.ts";

/**
 * For each database, a directory that contains the data in every version of its image. The key is the last
 * segment of the image name.
 */
const databases: ReadonlyMap<string, string> = new Map([
  ["mariadb", "/var/lib/mysql"],
  ["mongo", "/data/db"],
  ["mysql", "/var/lib/mysql"],
  ["postgres", "/var/lib/postgresql"],
]);

/** Returns the data directory of a well-known database image, or undefined for any other image. */
export function databaseDirectoryOf(image: string): string | undefined {
  return databases.get(/([^/:@]+)(?::[^/]*)?(?:@.*)?$/.exec(image)?.[1] ?? "");
}

/**
 * Returns the volume to add. Returns an empty list if a mount already covers the data directory or lies
 * inside it.
 */
export function anonymousVolumes(
  image: TextTree | undefined,
  mounts: readonly DraftValue[],
): readonly DraftValue[] {
  const place = databaseDirectoryOf(image?.value ?? "");
  if (image === undefined || place === undefined) return [];
  const isKept = mounts.some(({ value }) => {
    const target = typeof value === "object" && "target" in value ? String(value["target"]) : "";
    return `${target}/`.startsWith(`${place}/`) || `${place}/`.startsWith(`${target}/`);
  });
  return isKept ? [] : [{ from: image, value: ownVolume(place) }];
}

/** Returns the mounts that the anonymous volumes of a service, and the `VOLUME`s of its image, have become. */
export function anonymousMountsOf(template: ReplicaTemplate): readonly VolumeMount[] {
  return localVolumeMountsOf(template).filter(({ volume, target }) => volume === ownVolume(target)["volume"]);
}
