/** Tells which data a namespace has, and which data it lacks. No I/O. */
import { coverageOf, type Selection } from "../../client/queries/backup-coverage.ts";
import type { NodeId } from "../../model/ids.ts";
import { availableCopies } from "../../model/problems/copies-diagnosis.ts";
import { usesCopies } from "../../model/storage/replication.ts";
import { formatData, type DataRef } from "../../model/storage/snapshot.ts";
import {
  deploymentsOf,
  keptVolumesOf,
  ownVolumesOf,
  standsFor,
  storedSharedVolumesOf,
  storedUseOf,
} from "../../model/storage/volumes.ts";
import type { DeploymentView, VolumesView, VolumeView } from "../../model/views.ts";
import type { Backup } from "./restic/repository.ts";
import type { Target } from "./restore-plan.ts";

export interface NamespaceState {
  /** The active deployments. */
  readonly views: readonly DeploymentView[];
  readonly liveNodes: readonly NodeId[];
  /** The volumes of the nodes that respond. */
  readonly listed: VolumesView["nodes"];
}

/** A deployment whose only data is one shared volume stands for that volume. */
export function canonicalData({ views }: NamespaceState, data: DataRef): DataRef {
  const spec = views.find(({ name }) => name === data.name)?.spec;
  const [volume, another] = spec === undefined ? [] : standsFor(spec, { withPlain: true });
  return volume === undefined || another !== undefined ? data : { namespace: data.namespace, volume };
}

/** `absent` data has never been on a node. `lost` data is on nodes that are down, is unusable, or is missing from its disk. */
export function conditionOf(
  state: NamespaceState,
  data: DataRef,
): "undeclared" | "absent" | "lost" | "present" {
  const { replica = 0 } = data;
  const owners = deploymentsOf(data, state.views, { role: "stores" });
  const places = placesOf(state, data);
  if (places.length > 0)
    return places.some(({ isAvailable }) => isAvailable) && missingVolumesOf(state, data).length === 0
      ? "present"
      : "lost";
  return owners.some(({ desired }) => desired === 0 || replica < desired) ? "absent" : "undeclared";
}

/** Returns the nodes that the cohorts have recorded for the data. */
export function placesOf({ views, liveNodes }: NamespaceState, data: DataRef) {
  const isOwn = ({ replica }: { readonly replica: number }): boolean =>
    data.name === undefined || replica === (data.replica ?? 0);
  return deploymentsOf(data, views, { role: "stores" }).flatMap((view) => {
    const { copies = [], homes = [] } = view;
    const slots = copies.filter((slot) => isOwn(slot) && slot.copies.length > 0);
    return slots.length > 0
      ? slots.flatMap((slot) =>
          slot.copies.map(({ node }) => {
            const isAvailable = availableCopies(slot).some((copy) => copy.node === node);
            return { view, replica: slot.replica, node, isAvailable };
          }),
        )
      : homes
          .filter(isOwn)
          .map(({ replica, node }) => ({ view, replica, node, isAvailable: liveNodes.includes(node) }));
  });
}

export function targetOf(state: NamespaceState, data: DataRef): Target {
  const volumes = volumesOfData(state, data);
  // A volume that other data has replaced shows that data's identity.
  const identities = (volumes ?? []).flatMap(({ volume, rows }) =>
    rows.flatMap(({ identity, missing }) =>
      identity === undefined || missing === "replaced" ? [] : [[volume, identity] as const],
    ),
  );
  return {
    data,
    volumes: volumes && [...new Set(volumes.map(({ volume }) => volume))],
    sharedVolumes: (volumes ?? []).flatMap(({ volume, isShared }) => (isShared ? volume : [])),
    identities: Object.fromEntries(identities),
  };
}

/** Returns the volumes whose recorded data a live node does not find on its disk. */
export function missingVolumesOf(state: NamespaceState, data: DataRef): readonly string[] {
  return (volumesOfData(state, data) ?? []).flatMap(({ volume, rows }) =>
    rows.some(({ missing }) => missing !== undefined) ? volume : [],
  );
}

/** Returns the volumes that a snapshot of the data has, with their nodes' entries. Undefined if it is not declared. */
function volumesOfData(state: NamespaceState, data: DataRef) {
  const { namespace, name, volume: shared } = data;
  const spec = state.views.find((view) => view.name === name)?.spec;
  const uses: readonly { readonly name?: string; readonly volume: string }[] | undefined =
    shared === undefined ? spec && keptVolumesOf(spec).filter(({ stores }) => stores) : [{ volume: shared }];
  return uses?.map(({ name: owner, volume }) => ({
    volume,
    isShared: owner === undefined,
    rows: rowsOf(state, owner === undefined ? { namespace, volume } : data, volume),
  }));
}

/** A node may also list abandoned data of the same name, so only the recorded nodes count. */
function rowsOf(state: NamespaceState, data: DataRef, volume: string): readonly VolumeView[] {
  return placesOf(state, data)
    .filter(({ isAvailable }) => isAvailable)
    .flatMap(({ view, replica, node }) =>
      (state.listed.find((one) => one.node === node)?.volumes ?? []).filter(
        (listed) => storedUseOf(view.spec, replica, listed)?.volume === volume,
      ),
    );
}

/**
 * Returns the data of the repository, the replicas with volumes of their own, and each shared volume. The newest backup
 * comes first, so that a shared volume in several backups gets its newest content. `backups` is sorted newest first.
 */
export function allData({ views }: NamespaceState, backups: readonly Backup[]): readonly DataRef[] {
  const declared = coverageOf(views, {}).data.flatMap(({ of, sharedVolumes }): DataRef[] => {
    const view = views.find(({ name }) => name === of.name);
    // The shared volumes of a deployment with copies cannot be restored alone.
    if (view === undefined || usesCopies(view)) return [of];
    const shared = sharedVolumes.map((volume) => ({ namespace: of.namespace, volume }));
    return ownVolumesOf(view.spec).length > 0 ? [of, ...shared] : shared;
  });
  const all = [
    ...backups.map(({ of }) => of),
    ...declared.toSorted((a, b) => Number(!a.name) - Number(!b.name)),
  ];
  return [...new Map(all.map((data) => [formatData(data), data])).values()];
}

/** Returns whether an add-on with one of these selections backs the data up. */
export function isCovered(
  { views }: NamespaceState,
  selections: readonly Selection[],
  data: DataRef,
): boolean {
  return selections
    .flatMap((selection) => coverageOf(views, selection).data)
    .some(({ of, sharedVolumes }) =>
      data.volume === undefined ? of.name === data.name : sharedVolumes.includes(data.volume),
    );
}

/** Returns whether the data is plain, on a lost node and not covered, and so keeps covered data from being used. */
export function blocksCoveredData(
  state: NamespaceState,
  selections: readonly Selection[],
  data: DataRef,
): boolean {
  const { namespace } = data;
  const owners = deploymentsOf(data, state.views, { role: "stores" });
  return (
    !isCovered(state, selections, data) &&
    placesOf(state, data).every(({ isAvailable }) => !isAvailable) &&
    owners.every(({ spec }) => keptVolumesOf(spec).every((use) => !use.stores || use.storage === "plain")) &&
    owners
      .flatMap(({ spec }) => storedSharedVolumesOf(spec))
      .some((volume) => isCovered(state, selections, { namespace, volume }))
  );
}
