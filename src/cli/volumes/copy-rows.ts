/** The rows of `muster volume ls` for replicated volumes, from the nodes' disks and the deployments' logs. */
import type { MusterClient } from "../../client/muster-client.ts";
import { formatAge } from "../../format/duration.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import { allVolumeMountsOf, dataVolumesOf, volumeName } from "../../model/deployment/template.ts";
import { shortId, type NodeId } from "../../model/ids.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { copyBytesOf, type CopiesView } from "../../model/storage/replication.ts";
import { hasWritesOf, type VolumeCopyView } from "../../model/storage/volume-copy.ts";
import type { DeploymentView, VolumesView, VolumeView } from "../../model/views.ts";
import { formatBytes } from "../../format/bytes.ts";
import type { CopyView } from "../../model/problems/deployment-problem.ts";
import { formatUsers } from "../../format/copies-status.ts";
import { isSharedVolume } from "../../model/storage/volumes.ts";
import { usersOf } from "../../model/storage/held-volumes.ts";

export interface CopyRow extends Omit<VolumeView, "copy" | "usedAtMs"> {
  readonly node: string;
  /** Set for a shared volume: the deployments that mount it. */
  readonly users?: readonly string[];
  /** Absent, like the other facts from the disk, unless the node has listed the copy. */
  readonly usedAtMs?: number;
  readonly copy: Partial<VolumeCopyView> &
    Pick<VolumeCopyView, "replica" | "sizeBytes"> & {
      /** See docs/reference/statuses.md. */
      readonly state: string;
      readonly isNodeUp: boolean;
      readonly outdatedSinceMs?: number;
      readonly problems?: readonly string[];
    };
}

type Listed = VolumeView & { readonly copy: VolumeCopyView; readonly node: NodeId };

export async function copyRows(client: MusterClient, { nodes }: VolumesView): Promise<readonly CopyRow[]> {
  const listed = nodes.flatMap(({ node, volumes }) =>
    volumes.flatMap(({ copy, ...volume }) => (copy === undefined ? [] : { ...volume, copy, node })),
  );
  if (listed.length === 0) return [];
  const [deployments, members] = await Promise.all([client.deployments(undefined), client.reachableNodes()]);
  const isUp = (node: NodeId): boolean => nodes.some((one) => one.node === node);
  // A member without a leader may not know that its copy has become outdated.
  const confirmed = deployments.filter(isKnown).filter(({ freshness }) => freshness.source === "steward");
  const logged = confirmed.flatMap((view) => loggedRows(view, listed, isUp));
  const others = listed.filter((one) => !logged.some((row) => isSameSlot(row, one) && row.node === one.node));
  const unlogged = others.flatMap((one): readonly CopyRow[] => {
    const isFormer = logged.some((row) => isSameSlot(row, one));
    const state =
      one.copy.isDiverged === true ? "diverged" : isFormer ? "outdated" : stateOnDisk(one, listed, isUp);
    const row = { ...one, copy: { ...one.copy, state, isNodeUp: true } };
    const {
      usedAtMs: _usedAtMs,
      copy: { peer, replica, sizeBytes },
      ...volume
    } = one;
    if (state !== "unknown" || peer === undefined || isUp(peer)) return [row];
    return [
      row,
      { ...volume, node: peer, isInUse: false, copy: { replica, sizeBytes, state, isNodeUp: false } },
    ];
  });
  return [...logged, ...unlogged].map((row) => ({
    ...row,
    ...(row.name !== undefined &&
      isSharedVolume(row) && {
        users: usersOf({ ...row, name: row.name }, deployments).users.map(({ name }) => name),
      }),
    node: members.find(({ id }) => id === row.node)?.name ?? shortId(row.node),
  }));
}

function isSameSlot(a: CopyRow | Listed, b: Listed): boolean {
  return a.namespace === b.namespace && a.name === b.name && a.copy.replica === b.copy.replica;
}

/** Returns the copies that a deployment's log lists, with the primary first. */
function loggedRows(
  view: DeploymentView,
  listed: readonly Listed[],
  isUp: (node: NodeId) => boolean,
): readonly CopyRow[] {
  const { namespace, name, copies: slots = [], spec } = view;
  const mounts = allVolumeMountsOf(spec.template).filter(({ volume }) =>
    dataVolumesOf(spec.template).includes(volume),
  );
  const own = listed.filter((one) => one.namespace === namespace && one.name === name);
  return slots.flatMap((slot) =>
    slot.copies.flatMap((logged): readonly CopyRow[] => {
      const { replica, isUnusable } = slot;
      const { node, isPrimary, state, outdatedSinceMs } = logged;
      const problems = problemsOfCopy(slot, logged);
      const facts = {
        role: isPrimary ? "primary" : "secondary",
        state: isUnusable === true && state === "current" ? "unusable" : state,
        isNodeUp: isUp(node),
        ...omitUndefined({ outdatedSinceMs }),
        ...(problems.length === 0 ? {} : { problems }),
      };
      const found = own.filter((one) => one.node === node && one.copy.replica === replica);
      if (found.length > 0 || (isUp(node) && state !== "current"))
        return found.map((one) => {
          // The log learns of an idle copy's lost image only at the next start.
          const isLost = state === "current" && !one.isInUse && !one.copy.isConsistent;
          return { ...one, copy: { ...one.copy, ...facts, ...(isLost ? { state: "unusable" } : {}) } };
        });
      const sizeBytes = copyBytesOf(spec, [slot]);
      const copy = { ...facts, replica, sizeBytes, state: isUp(node) ? "missing" : state };
      const volumes = new Set(mounts.map((mount) => volumeName(mount, replica)));
      return [...volumes].map((volume) => ({ namespace, name, volume, node, isInUse: false, copy }));
    }),
  );
}

/** The primary's row also has the problems of the whole volume. */
function problemsOfCopy(
  { difference, verification, warnings = [] }: CopiesView,
  { nodeName, isPrimary }: CopyView,
): readonly string[] {
  const own = difference?.nodeNames.includes(nodeName) === true ? ["differs"] : [];
  if (!isPrimary) return own;
  const failed = verification?.error === undefined ? [] : ["comparison failed"];
  return [...own, ...failed, ...warnings.map(({ kind }) => (kind === "disk" ? "disk at risk" : kind))];
}

/** Compares a copy with the others of its slot, for lack of a log. */
function stateOnDisk(one: Listed, listed: readonly Listed[], isUp: (node: NodeId) => boolean): string {
  const { copy } = one;
  if (!copy.isConsistent) return "inconsistent";
  const rivals = listed.filter(
    (other) => isSameSlot(one, other) && other.copy.isConsistent && !hasWritesOf(copy, other.copy),
  );
  if (rivals.length > 0)
    return rivals.some((other) => hasWritesOf(other.copy, copy)) ? "outdated" : "diverged";
  return copy.peer === undefined || isUp(copy.peer) ? "latest" : "unknown";
}

export function formatCopyCells({
  copy,
  isInUse,
  usedAtMs,
  users,
}: CopyRow): readonly [size: string, lastUsed: string, status: string] {
  const { role, state, isNodeUp, sizeBytes, usedBytes, outdatedSinceMs, problems = [] } = copy;
  const use = users === undefined ? "" : `; ${formatUsers(users)}`;
  const atMs = usedAtMs ?? outdatedSinceMs;
  return [
    `${usedBytes === undefined ? "" : `${formatBytes(usedBytes)} of `}${formatBytes(sizeBytes)}`,
    isInUse ? "now" : atMs === undefined ? "?" : `${formatAge(Date.now() - atMs)} ago`,
    `${role ?? "copy"}: ${[state, ...problems].join(", ")}${isNodeUp ? "" : ", machine down"}${use}`,
  ];
}

/** Drops the holder's name from the row of a shared replicated volume. */
export function asShared<Row extends Pick<VolumeView, "name" | "volume">>(row: Row): Row | Omit<Row, "name"> {
  const { name: _name, ...shared } = row;
  return isSharedVolume(row) ? shared : row;
}
