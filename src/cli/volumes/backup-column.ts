/** The column BACKUP of `muster volume ls`. */
import type { MusterClient } from "../../client/muster-client.ts";
import { readBackups } from "../../client/queries/backup-status.ts";
import { backupOfData, type DataVolume } from "../../client/queries/backup-summaries.ts";
import type { BackupSummary } from "../../format/backup-summary.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import { ignoreRefusal } from "../../model/problems/problem.ts";
import { storedUseOf } from "../../model/storage/volumes.ts";
import type { DeploymentView, VolumeView } from "../../model/views.ts";

interface VolumeRow extends Pick<VolumeView, "namespace" | "name" | "volume"> {
  readonly node: string;
  readonly copy?: { readonly replica: number };
}

/** Adds `backup` to all rows, if one of their namespaces has a backup add-on. */
export async function withBackups<Row extends VolumeRow>(
  client: MusterClient,
  rows: readonly Row[],
): Promise<readonly (Row & { readonly backup?: BackupSummary })[]> {
  const namespaces = [...new Set(rows.map(({ namespace }) => namespace))];
  const lists = await Promise.all(namespaces.map((one) => client.deployments(one).catch(ignoreRefusal)));
  const deployments = lists.flatMap((list) => list ?? []).filter(isKnown);
  const installed = await readBackups(client, deployments);
  if (installed.length === 0) return rows;
  const incomplete = namespaces.filter((_, at) => lists[at]?.every(isKnown) !== true);
  return rows.map((row) => {
    const data = dataOf(row, deployments);
    const backup: BackupSummary =
      data === undefined ? { state: "none" } : backupOfData(installed, data, Date.now());
    const isUnknown = backup.state === "none" && incomplete.includes(row.namespace);
    return { ...row, backup: isUnknown ? { state: "unknown" } : backup };
  });
}

/** Returns undefined for a volume that its deployment's backups omit: a cache, a CSI volume or a leftover. */
function dataOf(row: VolumeRow, deployments: readonly DeploymentView[]): DataVolume | undefined {
  const { namespace, name, volume, node, copy } = row;
  if (name === undefined) return { namespace, volume };
  const view = deployments.find((one) => one.namespace === namespace && one.name === name);
  if (view === undefined || "driver" in row) return undefined;
  const { spec, homes = [], replicas } = view;
  const users =
    copy === undefined ? [...homes, ...replicas].filter(({ nodeName }) => nodeName === node) : [copy];
  for (const { replica } of users) {
    const use = storedUseOf(spec, replica, row);
    if (use?.storage !== (copy === undefined ? "plain" : "replicated")) continue;
    return use.name === undefined ? { namespace, volume } : { namespace, name, replica, volume: use.volume };
  }
  return undefined;
}
