/** Determines what `muster volume rm` would delete, and whether the data exists anywhere else. */
import type { MusterClient } from "../../../client/muster-client.ts";
import { formatAge } from "../../../format/duration.ts";
import type { ListedDeployment } from "../../../model/deployment/listed-deployment.ts";
import { ignoreRefusal } from "../../../model/problems/problem.ts";
import type { OldCopyView } from "../../../model/storage/volume-move.ts";
import {
  declaredVolumeProblem,
  formatDeclaration,
  type LocatedVolume,
} from "../../../model/storage/volume-users.ts";
import type { VolumesView } from "../../../model/views.ts";
import { formatSize } from "../../images/image-format.ts";
import { copyRows, formatCopyCells, type CopyRow, asShared } from "../copy-rows.ts";
import { holderKey } from "../volume-target.ts";
import { formatVolumeName, overlaps, type Named, type RemovalTarget } from "./targets.ts";
import { joined } from "../../../format/counting.ts";
import { usersOf } from "../../../model/storage/held-volumes.ts";
import { wordedFor } from "../../../format/volume-names.ts";

export interface RemovalLoss {
  readonly text: string;
  /** False if the volume is left over, or if another machine has its data. */
  readonly needsConfirmation: boolean;
}

/** Returns nothing for an absent volume, or for a plain one whose removal the agent will refuse. */
export async function removalLoss(
  client: MusterClient,
  target: RemovalTarget,
  isOld: boolean,
): Promise<readonly RemovalLoss[]> {
  const found = await findLoss(client, target, isOld).catch(ignoreRefusal);
  const name = formatVolumeName({ ...target.key, volume: target.volume });
  const losses = found ?? [
    {
      text: "may delete the only copy of the data: the check for other copies failed",
      needsConfirmation: true,
    },
  ];
  // A volume that is in use now may be free when the request arrives.
  const isSilent = losses.length === 0 && target.isInferred === true;
  const where = target.node === undefined ? "" : ` on ${target.node.name}`;
  return (
    isSilent ? [{ text: `deletes its data${where}, unless it is in use`, needsConfirmation: true }] : losses
  ).map((loss) => ({
    needsConfirmation: loss.needsConfirmation || target.isInferred === true,
    text: `removing ${name} ${wordedFor(target.key.name ?? "", loss.text)}`,
  }));
}

async function findLoss(
  client: MusterClient,
  { key, volume, everywhere, node }: RemovalTarget,
  isOld: boolean,
): Promise<readonly RemovalLoss[] | undefined> {
  const [names = "", driver] = volume.split("@");
  const isTarget = (one: Named): boolean => overlaps(one, { ...key, volume: names });
  const deployments = await client.deployments(key.namespace);
  if (everywhere !== undefined) {
    if (usersOf(holderKey(key.namespace, volume), deployments).users.length > 0) return [];
    const where = everywhere.length === 0 ? "" : `, on ${joined(everywhere)}`;
    return [{ text: `deletes every copy of the replicated volume${where}`, needsConfirmation: true }];
  }
  if (driver !== undefined) {
    const { csi = [] } = await client.allVolumes({ limit: 1 });
    return csi.flatMap((one) => {
      if (!isTarget(one) || one.driver !== driver) return [];
      if (one.id === undefined && one.storageName !== undefined) {
        const text = `may leave an empty volume named ${one.storageName} in the storage system, because the driver has not confirmed its creation`;
        return { text, needsConfirmation: false };
      }
      const data = `its data in the CSI driver ${driver}, if Muster created the volume`;
      return one.attachedTo.length === 0 ? plainLoss(one, data, deployments) : [];
    });
  }
  const { id, name } = node ?? (await client.status());
  const [own] = (await client.allVolumes({ node: id })).nodes;
  if (own === undefined) return undefined;
  const named = own.volumes.filter((one) => !isOld && isTarget(one));
  const old = (own.oldCopies ?? []).filter((one) => isOld && isTarget(one));
  const plain = named
    .filter(({ copy, isInUse }) => copy === undefined && !isInUse)
    .flatMap((one) =>
      plainLoss(
        { ...one, node: id },
        `all its files on ${name} (${formatFacts(one.bytes, one.usedAtMs)})`,
        deployments,
      ),
    );
  // A copy in use counts too, because its replica may stop before the removal.
  const replicas = new Set(named.flatMap(({ copy }) => copy?.replica ?? []));
  if (old.length + replicas.size === 0) return plain;
  const all = await client.allVolumes({});
  const copies = (await copyRows(client, all)).filter((row) => isTarget(row) || isTarget(asShared(row)));
  return [
    ...plain,
    ...old.map((one) => oldCopyLoss(one, all, copies)),
    ...[...replicas].map((replica) => copyLoss(replica, own.nodeName, copies)),
  ];
}

function plainLoss(
  volume: LocatedVolume,
  data: string,
  deployments: readonly ListedDeployment[],
): readonly RemovalLoss[] {
  if (declaredVolumeProblem(volume, deployments) !== undefined) return [];
  const users = formatDeclaration(volume, deployments);
  return [
    {
      text: `deletes ${data}${users === undefined ? "" : `; the volume is ${users}`}`,
      needsConfirmation: users !== undefined,
    },
  ];
}

function isIntact({ copy }: CopyRow): boolean {
  if (copy.problems?.includes("differs") === true) return false;
  return copy.isNodeUp && copy.isConsistent === true && ["current", "latest"].includes(copy.state);
}

function copyLoss(replica: number, nodeName: string, copies: readonly CopyRow[]): RemovalLoss {
  const others = copies.filter(({ node, copy }) => node !== nodeName && copy.replica === replica);
  const intact = others.find(isIntact);
  if (intact !== undefined)
    return {
      text: `deletes the copy on ${nodeName}; ${intact.node} keeps the latest data`,
      needsConfirmation: false,
    };
  const states = new Set(others.map((row) => `${row.node} (${formatCopyCells(row)[2]})`));
  const text =
    others.length === 0
      ? `deletes the last copy of replica ${replica}, on ${nodeName}, so all its data is lost`
      : `deletes the copy on ${nodeName}, which may be the last intact copy of replica ${replica}; the other copies are on ${[...states].join(", ")}`;
  return { text, needsConfirmation: true };
}

function oldCopyLoss(old: OldCopyView, { nodes }: VolumesView, copies: readonly CopyRow[]): RemovalLoss {
  const holder =
    copies.find(isIntact)?.node ??
    nodes.find(({ volumes }) => volumes.some((one) => one.copy === undefined && overlaps(one, old)))
      ?.nodeName;
  const text = `deletes an old copy (${formatFacts(old.bytes, old.atMs)})`;
  if (holder === undefined)
    return {
      text: `${text}, which may be the last intact copy: no running machine has the current volume`,
      needsConfirmation: true,
    };
  return holder === old.movedTo
    ? { text: `${text}; the volume has moved to ${holder}`, needsConfirmation: false }
    : { text: `${text}, which may have writes that the volume on ${holder} lacks`, needsConfirmation: true };
}

function formatFacts(bytes: number | undefined, usedAtMs: number): string {
  return `${bytes === undefined ? "" : `${formatSize(bytes)}, `}last used ${formatAge(Date.now() - usedAtMs)} ago`;
}
