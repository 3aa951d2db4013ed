/** The rules for snapshots and restores that need no I/O. The functions throw ProblemError. */
import type { SnapshotRequester } from "../../api/snapshots.ts";
import { joined } from "../../format/counting.ts";
import type { NodeId } from "../../model/ids.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import {
  formatData,
  formatSnapshot,
  matchesData,
  snapshotsMax,
  type DataRef,
  type RestoreRequest,
  type SnapshotRecord,
  type SnapshotView,
} from "../../model/storage/snapshot.ts";
import type { VolumeMapping } from "../../ports/snapshot-store.ts";
import { nodeNameOf, type FleetView } from "../cohorts/views/deployment-views.ts";
import type { Data } from "./steps.ts";
import type { Confinement } from "../../model/permissions/confinement.ts";

/** Returns the live node that has the data. */
export function nodeOf(view: FleetView, data: Data): NodeId {
  if (data.node !== undefined) return data.node;
  throw new ProblemError(
    data.lost.length === 0
      ? {
          code: "not-found",
          message: `${formatData(data.ref)} has no data`,
          next: "check the name, or try again when a replica has started",
        }
      : {
          code: "unreachable",
          message: formatLoss(view, data),
          next: "try again when the data is available",
        },
  );
}

function formatLoss(view: FleetView, { ref, lost }: Data): string {
  return `the data of ${formatData(ref)} on ${joined(lost.map((node) => nodeNameOf(view, node)))} is not available`;
}

/** Refuses to replace or abandon data without the user's consent. */
export function checkTarget(
  view: FleetView,
  data: Data,
  { replace, forgetLost }: Pick<RestoreRequest, "replace" | "forgetLost">,
): void {
  if (replace !== true && (data.node !== undefined || (data.lost.length > 0 && forgetLost !== true)))
    throw new ProblemError({
      code: "already-exists",
      message: `${formatData(data.ref)} already has data`,
      next: "choose another target, or add --replace, which keeps the present data as a snapshot",
    });
  if (forgetLost !== true && data.lost.length > 0)
    throw new ProblemError({
      code: "conflict",
      message: `${formatLoss(view, data)}, and may be newer than the restored data`,
      next: "if that data is lost for good, add --forget-lost",
    });
}

export function checkReader(snapshot: SnapshotRecord, { isConfined }: Confinement): void {
  if (isConfined === true && snapshot.isOperatorOnly === true)
    throw new ProblemError({
      code: "forbidden",
      message: `only an operator can use or remove ${formatSnapshot(snapshot)}, because only operators have access to its source`,
    });
}

/** Refuses the removal of a backup add-on's snapshot by an editor, who may still restore it. */
export function checkRemover(snapshot: SnapshotRecord, requester: SnapshotRequester): void {
  checkReader(snapshot, requester);
  // Only the name of a replica's caller has slashes. A program may remove its own snapshots of any name.
  const [taker, remover] = [snapshot, requester].map(({ by = "" }) => /^(.+\/.+)\/\d+$/.exec(by)?.[1]);
  const isOfAddOn = taker !== undefined && /^(backup|upload)-\d{8}-\d{6}\.\d{3}/.test(snapshot.name);
  if (requester.isConfined === true && isOfAddOn && taker !== remover)
    throw new ProblemError({
      code: "forbidden",
      message: `only an operator can remove ${formatSnapshot(snapshot)}, because it is a backup of the add-on ${taker}`,
      next: "ask an operator; the add-on removes its old backups itself",
    });
}

/** Returns the snapshot with only the volumes that the request selects. */
export function selectedPart(snapshot: SnapshotView, { volumes }: RestoreRequest): SnapshotView {
  const unknown = volumes?.find((volume) => !snapshot.volumes.includes(volume));
  if (unknown !== undefined)
    throw new ProblemError({
      code: "not-found",
      message: `${formatSnapshot(snapshot)} has no volume ${unknown}`,
      next: `choose from ${joined(snapshot.volumes)}`,
    });
  const selected = (all: readonly string[] = []): string[] => all.filter((one) => volumes?.includes(one));
  if (volumes === undefined) return snapshot;
  return { ...snapshot, volumes: selected(snapshot.volumes), shared: selected(snapshot.shared) };
}

/** Pairs volumes by name. A single volume fits a single volume of any name. */
export function mappingOf(
  snapshot: Pick<SnapshotRecord, "of" | "name" | "volumes">,
  { ref, volumes }: Data,
): VolumeMapping {
  const names = [...volumes.keys()];
  const [only] = snapshot.volumes;
  if (only !== undefined && snapshot.volumes.length === 1 && names.length === 1)
    return new Map(names.map((name) => [name, only]));
  const common = names.filter((name) => snapshot.volumes.includes(name));
  if (common.length > 0) return new Map(common.map((name) => [name, name]));
  throw new ProblemError({
    code: "conflict",
    message: `${formatSnapshot(snapshot)} contains ${joined(snapshot.volumes)}, but ${formatData(ref)} has ${joined(names)}`,
    next: "give the target's volumes the names of those in the snapshot",
  });
}

/** Returns `wanted`, or else an unused name from `prefix` and the time. `existing` has the namespace's snapshots. */
export function newName(
  existing: readonly SnapshotView[],
  {
    of,
    node,
    wanted,
    prefix = "",
    nowMs,
  }: {
    readonly of: DataRef;
    readonly node: NodeId;
    readonly wanted?: string | undefined;
    readonly prefix?: string;
    readonly nowMs: number;
  },
): string {
  if (existing.filter((one) => one.node === node).length >= snapshotsMax)
    throw new ProblemError({
      code: "conflict",
      message: `namespace ${of.namespace} has ${snapshotsMax} snapshots on one node, which is the limit`,
      next: "remove some of them",
    });
  const taken = new Set(existing.flatMap((one) => (matchesData(of, one.of) ? one.name : [])));
  if (wanted !== undefined && taken.has(wanted))
    throw new ProblemError({
      code: "already-exists",
      message: `the snapshot ${formatSnapshot({ of, name: wanted })} already exists`,
      next: "choose another name, or remove that snapshot",
    });
  const base =
    wanted ?? prefix + new Date(nowMs).toISOString().slice(0, 19).replaceAll(/[-:]/g, "").replace("T", "-");
  let name = base;
  for (let count = 2; taken.has(name); count++) name = `${base}-${count}`;
  return name;
}
