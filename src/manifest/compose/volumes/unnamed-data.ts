/**
 * Databases to which a Compose file gives no volume. Docker keeps what they write in one without a name while a service is changed
 * or started again. Only the image says where a program writes, and none is at hand when a Compose file is read: these are those
 * that people run so. What any other image declares by VOLUME goes with the replica.
 */
import type { Made } from "../services/draft.ts";
import { ownVolume } from "./mount-lists.ts";
import type { TextTree } from "../files/tree.ts";

/** By the last part of the image's name: what all of its releases write below. */
const databases: ReadonlyMap<string, string> = new Map([
  ["mariadb", "/var/lib/mysql"],
  ["mongo", "/data/db"],
  ["mysql", "/var/lib/mysql"],
  ["postgres", "/var/lib/postgresql"],
]);

/** None where something is mounted there, above or below. */
export function unnamedData(image: TextTree | undefined, mounts: readonly Made[]): readonly Made[] {
  const name = /([^/:@]+)(?::[^/]*)?(?:@.*)?$/.exec(image?.value ?? "")?.[1] ?? "";
  const place = databases.get(name);
  if (image === undefined || place === undefined) return [];
  const isKept = mounts.some(({ value }) => {
    const target = typeof value === "object" && "target" in value ? String(value["target"]) : "";
    return `${target}/`.startsWith(`${place}/`) || `${place}/`.startsWith(`${target}/`);
  });
  return isKept ? [] : [{ from: image, value: ownVolume(place) }];
}
