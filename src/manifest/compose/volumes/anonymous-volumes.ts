/**
 * Adds a volume for well-known database images that have none. Docker would keep their data in an anonymous
 * volume across updates and restarts. The image's VOLUME list is not available when a Compose file is read,
 * so only the databases commonly run this way are covered. For any other image, VOLUME data is lost with the
 * replica.
 */
import type { DraftValue } from "../services/draft.ts";
import { ownVolume } from "./mount-lists.ts";
import type { TextTree } from "../files/tree.ts";

/**
 * The data directory of each database in all of its releases, keyed by the last segment of the image name.
 */
const databases: ReadonlyMap<string, string> = new Map([
  ["mariadb", "/var/lib/mysql"],
  ["mongo", "/data/db"],
  ["mysql", "/var/lib/mysql"],
  ["postgres", "/var/lib/postgresql"],
]);

/** Returns the volume to add, or none if a mount is at, above or below the data directory. */
export function anonymousVolumes(
  image: TextTree | undefined,
  mounts: readonly DraftValue[],
): readonly DraftValue[] {
  const name = /([^/:@]+)(?::[^/]*)?(?:@.*)?$/.exec(image?.value ?? "")?.[1] ?? "";
  const place = databases.get(name);
  if (image === undefined || place === undefined) return [];
  const isKept = mounts.some(({ value }) => {
    const target = typeof value === "object" && "target" in value ? String(value["target"]) : "";
    return `${target}/`.startsWith(`${place}/`) || `${place}/`.startsWith(`${target}/`);
  });
  return isKept ? [] : [{ from: image, value: ownVolume(place) }];
}
