/** Decides which data a backup add-on covers, and which volumes it snapshots together. No I/O. */
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import {
  allVolumeMountsOf,
  dataVolumesOf,
  keepsOwnData,
  localVolumeMountsOf,
  mainContainer,
} from "../../model/deployment/template.ts";
import { sharedVolumeNamesOf } from "../../model/storage/held-mounts.ts";
import { usesCopies } from "../../model/storage/replication.ts";
import type { DataRef } from "../../model/storage/snapshot.ts";
import { heldVolumeOf } from "../../model/storage/volume-holder.ts";
import type { DeploymentView } from "../../model/views.ts";
import { isBackupAddOn } from "./backup-status.ts";

/** The parameters `of` and `except`: comma-separated lists of `NAME` and `volume:NAME`. */
export interface Selection {
  readonly of?: string | undefined;
  readonly except?: string | undefined;
}

/** The volumes of one snapshot. */
export interface CoveredData {
  readonly of: DataRef;
  readonly replicas: number[];
  readonly sharedVolumes: string[];
  /** False while the first user starts, because the volumes may not exist yet. */
  readonly isReady: boolean;
}

export interface Coverage {
  readonly data: readonly CoveredData[];
  /** The selected network and CSI volumes, which have no snapshots. */
  readonly external: readonly { readonly name: string; readonly volume: string }[];
  /** The entries of `of` that name nothing with data. */
  readonly unmatched: readonly string[];
}

const entriesOf = (list: string | undefined): readonly string[] =>
  list?.split(",").map((one) => one.trim()) ?? [];

function selects({ of, except }: Selection, ...names: readonly string[]): boolean {
  const isIn = (list: string | undefined): boolean => entriesOf(list).some((one) => names.includes(one));
  return (of === undefined || isIn(of)) && !isIn(except);
}

/** Returns the shared volumes that a snapshot of the deployment contains. */
export function localSharedVolumesOf({ template }: DeploymentSpec): string[] {
  return [
    ...new Set(
      localVolumeMountsOf(template).flatMap(({ shared, volume }) => (shared === true ? volume : [])),
    ),
  ];
}

/** `all` holds the deployments of one namespace. Data that no node has yet is left out. */
export function coverageOf(all: readonly DeploymentView[], selection: Selection): Coverage {
  const views = all.filter(({ status, spec }) => status === "active" && spec.template.oneOff === undefined);
  const [holders, users] = [
    views.filter(({ spec }) => spec.holder),
    views.filter(({ spec }) => !spec.holder),
  ];
  const isSelected = (volume: string): boolean => {
    const names = users
      .filter(({ spec }) => sharedVolumeNamesOf(spec).includes(volume))
      .map(({ name }) => name);
    return (names.length === 0 ? [""] : names).some((name) => selects(selection, name, `volume:${volume}`));
  };
  const owns = (view: DeploymentView): boolean => keepsOwnData(view.spec.template) || usesCopies(view);
  const data = users.filter((view) => owns(view) && selects(selection, view.name)).flatMap(replicaDataOf);
  const isOpen = (volume: string): boolean =>
    isSelected(volume) && !data.some(({ sharedVolumes }) => sharedVolumes.includes(volume));
  // A database may spread its files over several shared volumes, so such volumes get one snapshot.
  const count = ({ spec }: DeploymentView): number => localSharedVolumesOf(spec).length;
  for (const view of users.toSorted((a, b) => count(b) - count(a) || a.name.localeCompare(b.name))) {
    const volumes = localSharedVolumesOf(view.spec);
    if (!owns(view) && volumes.length > 1 && volumes.every(isSelected) && volumes.some(isOpen))
      data.push(...replicaDataOf(view));
  }
  const volumesOf = ({ spec }: DeploymentView) =>
    spec.holder ? dataVolumesOf(spec.template) : localSharedVolumesOf(spec);
  for (const view of views.filter((one) => replicaDataOf(one).length > 0))
    for (const volume of volumesOf(view).filter(isOpen))
      data.push({
        of: { namespace: view.namespace, volume },
        replicas: [],
        sharedVolumes: [volume],
        isReady: isReady(view),
      });
  const mounts = users.flatMap(({ name, spec }) =>
    allVolumeMountsOf(spec.template)
      .filter(({ cache }) => cache !== true)
      .map((mount) => ({ name, ...mount })),
  );
  const names = [
    ...users
      .filter((view) => owns(view) || sharedVolumeNamesOf(view.spec).length > 0)
      .map(({ name }) => name),
    ...[
      ...users.flatMap(({ spec }) => sharedVolumeNamesOf(spec)),
      ...holders.map(({ spec }) => heldVolumeOf(spec)),
    ].map((volume) => `volume:${volume}`),
  ];
  return {
    data,
    external: mounts
      .filter(
        ({ name, volume, remote, csi }) =>
          (remote ?? csi) !== undefined && selects(selection, name, `volume:${volume}`),
      )
      .map(({ name, volume }) => ({ name, volume })),
    unmatched: entriesOf(selection.of).filter((one) => !names.includes(one)),
  };
}

function isReady({ replicas }: DeploymentView, slots?: readonly number[]): boolean {
  const users = replicas.filter(({ replica }) => slots?.includes(replica) ?? true);
  return users.length === 0 || users.some(({ ready, phase }) => ready || phase === "completed");
}

/** Replicas on one node have the same data, unless a volume is `perReplica` or replicated. */
function replicaDataOf(view: DeploymentView): readonly CoveredData[] {
  const { namespace, name, spec, homes = [], copies = [] } = view;
  const isSeparate =
    usesCopies(view) ||
    localVolumeMountsOf(spec.template).some(({ perReplica, cache }) => perReplica && !cache);
  const slots = [...new Set([...homes, ...copies].map(({ replica }) => replica))].toSorted((a, b) => a - b);
  const groups = Map.groupBy(slots, (slot) =>
    isSeparate ? slot : homes.find(({ replica }) => replica === slot)?.node,
  );
  return [...groups.values()].map((replicas) => ({
    of: { namespace, name, replica: Math.min(...replicas) },
    replicas,
    sharedVolumes: localSharedVolumesOf(spec),
    isReady: isReady(view, replicas),
  }));
}

/**
 * Returns whether `addOn` is a backup add-on with a repository, whose parameters select the own volumes of `spec`
 * or, if it has none, a shared one. `others` holds the namespace's specs, through which `of` can select a shared volume.
 */
function specCovers(
  addOn: DeploymentSpec,
  spec: DeploymentSpec,
  others: readonly DeploymentSpec[] = [],
): boolean {
  const { command = [] } = mainContainer(addOn.template);
  const value = (name: string) => command.find((word) => word.startsWith(`${name}=`))?.slice(name.length + 1);
  const isAddOn = addOn.template.api !== undefined && addOn.template.labels["muster.program"] === "backup";
  if (!isAddOn || addOn.namespace !== spec.namespace || value("repository") === undefined) return false;
  const selection = { of: value("of"), except: value("except") };
  const isSelected = (volume: string): boolean => {
    const users = [spec, ...others].filter(
      (one) => one.namespace === spec.namespace && sharedVolumeNamesOf(one).includes(volume),
    );
    return (users.length === 0 ? [spec] : users).some(({ name }) =>
      selects(selection, name, `volume:${volume}`),
    );
  };
  const held = heldVolumeOf(spec);
  if (held !== undefined) return isSelected(held);
  return keepsOwnData(spec.template)
    ? selects(selection, spec.name)
    : localSharedVolumesOf(spec).some(isSelected);
}

/** Returns `NAMESPACE/NAME` of the deployments whose data an add-on among `views` sends to a repository. */
export function offSiteCovered(views: readonly DeploymentView[]): ReadonlySet<string> {
  const specs = views.map(({ spec }) => spec);
  const addOns = views.filter(isBackupAddOn);
  return new Set(
    specs.filter((spec) => addOns.some((addOn) => specCovers(addOn.spec, spec, specs))).map(deploymentName),
  );
}
