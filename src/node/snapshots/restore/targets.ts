/** Finds the directories that a restore replaces, and the replicas that use them. */
import { allVolumeMountsOf } from "../../../model/deployment/template.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import { guestVolumesOf } from "../../../model/storage/guest-volume.ts";
import type { SnapshotRecord } from "../../../model/storage/snapshot.ts";
import type { ReplicatedDisks } from "../../../ports/replicated-disks.ts";
import type { SnapshotStore } from "../../../ports/snapshot-store.ts";
import type { VolumeStore } from "../../../ports/volume-store.ts";
import { deploymentIdOf } from "../../../wire/encoding/digest.ts";
import { placesOf, unfinished } from "../../moving/fence.ts";
import type { PromiseTableDriver } from "../../promises/promise-table-driver.ts";
import type { VolumePlace } from "../../promises/spec/volume-locations.ts";
import { copyIdOf, type Slot } from "../../replication/local-copies.ts";
import type { Data } from "../steps.ts";
import type { PromiseFilter } from "./holds.ts";

export interface Targets {
  /** By the name in the snapshot. A volume that did not exist is an empty directory. */
  readonly directories: ReadonlyMap<string, string>;
  readonly isUser: PromiseFilter;
}

export async function plainTargets(
  { volumes: store, snapshots }: { readonly volumes: VolumeStore; readonly snapshots: SnapshotStore },
  data: Data,
  { id, atMs }: SnapshotRecord,
): Promise<Targets> {
  const user = {
    replica: data.ref.replica ?? 0,
    promise: `restore-${id}`,
    atMs: Math.round(atMs),
    ...(data.users.length === 0 && { isExpected: true as const }),
  };
  const directories = new Map<string, string>();
  for (const [name, place] of data.volumes) {
    const found = await snapshots.findVolume(place);
    const target =
      found?.isDiscarded === true ? found : await store.directory(place.owner, place.volume, user);
    directories.set(name, target.path);
  }
  return { directories, isUser: await plainUsers(store, data) };
}

export async function plainUsers(store: VolumeStore, data: Data): Promise<PromiseFilter> {
  const directoryKeys = await store.directoryKeys();
  const resolve = ({ key }: VolumePlace): string => directoryKeys.get(key) ?? key;
  const keys = new Set(data.volumes.values().map(resolve));
  return (terms) => placesOf(terms).some((place) => keys.has(resolve(place)));
}

/** An import that began before the hold reads the old directories, and would discard the new ones. */
export function refuseImport(promiseTable: PromiseTableDriver, isUser: PromiseFilter): void {
  if (unfinished(promiseTable).some((terms) => terms.template.copies !== undefined && isUser(terms)))
    throw new ProblemError({
      code: "conflict",
      message: "the volumes are getting copies",
      next: "try again when that update has finished",
    });
}

export async function imageTargets(disks: ReplicatedDisks, slot: Slot, data: Data): Promise<Targets> {
  const copy = copyIdOf(slot);
  const directories = new Map<string, string>();
  for (const [name, { volume }] of data.volumes) directories.set(name, await disks.directory(copy, volume));
  const isUser: PromiseFilter = (terms) =>
    copyIdOf(terms) === copy ||
    guestVolumesOf(terms.namespace, allVolumeMountsOf(terms.template)).some(
      ({ namespace, name, replica }) =>
        copyIdOf({ deployment: deploymentIdOf(namespace, name), replica }) === copy,
    );
  return { directories, isUser };
}
