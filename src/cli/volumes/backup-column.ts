/** The columns BACKUP and CHECKED of `muster volume ls`. */
import type { MusterClient } from "../../client/muster-client.ts";
import { readBackups, type InstalledBackup } from "../../client/queries/backup-status.ts";
import { backupOfData, type DataVolume } from "../../client/queries/backup-summaries.ts";
import type { BackupSummary } from "../../format/backup-summary.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import { ignoreRefusal } from "../../model/problems/problem.ts";
import { storedUseOf } from "../../model/storage/volumes.ts";
import type { DeploymentView, VolumeView } from "../../model/views.ts";
import { findEndedBackups } from "../../client/queries/ended-backups.ts";
import { listStores } from "../../client/queries/store-quorum.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { missingBackupLines, reportedBackupLines } from "./backups/warnings.ts";

interface VolumeRow extends Pick<VolumeView, "namespace" | "name" | "volume" | "identity"> {
  readonly node: string;
  readonly copy?: { readonly replica: number };
}

/** Adds `backup` to all rows, if one of their namespaces has a backup add-on, or had one. Also returns the warnings about backups. */
export async function withBackups<Row extends VolumeRow>(
  client: MusterClient,
  rows: readonly Row[],
  namespace: string | undefined,
): Promise<{
  readonly volumes: readonly (Row & { readonly backup?: BackupSummary })[];
  readonly warnings: readonly string[];
}> {
  const namespaces = [
    ...new Set([...rows.map((row) => row.namespace), ...(namespace === undefined ? [] : [namespace])]),
  ];
  const lists = await Promise.all(namespaces.map((one) => client.deployments(one).catch(ignoreRefusal)));
  const listed = lists.flatMap((list) => list ?? []);
  const deployments = listed.filter(isKnown);
  const stores =
    namespaces.length === 0
      ? []
      : await listStores(client, namespaces.length === 1 ? namespaces[0] : undefined);
  const ended = await findEndedBackups(
    client,
    stores.filter((store) => lists[namespaces.indexOf(store.namespace)] !== undefined),
    listed,
  );
  const installed = await readBackups(
    client,
    deployments,
    ended.map(({ addOn }) => addOn),
  );
  const warnings = [...missingBackupLines(ended, listed), ...reportedBackupLines(listed)];
  if (installed.length === 0) return { volumes: rows, warnings };
  const incomplete = namespaces.filter((_, at) => lists[at]?.every(isKnown) !== true);
  const volumes = rows.map((row) => {
    const data = dataOf(row, deployments);
    const own = data && backupOfData(installed, { ...data, identity: row.identity }, Date.now());
    const backup =
      own === undefined || own.state === "none" ? backupOfLeftover(installed, row, deployments) : own;
    const isUnknown = backup.state === "none" && incomplete.includes(row.namespace);
    return { ...row, backup: isUnknown ? { state: "unknown" as const } : backup };
  });
  return { volumes, warnings };
}

/** The backups of a volume end when its deployment is deleted or no longer selected, but the last one remains. */
function backupOfLeftover(
  installed: readonly InstalledBackup[],
  { namespace, name, volume }: VolumeRow,
  deployments: readonly DeploymentView[],
): BackupSummary {
  // The add-on notices a deletion only in its next round.
  const isDeleted = !deployments.some((one) => one.namespace === namespace && one.name === name);
  const ended = installed.map(({ addOn, status, hasEnded }): InstalledBackup => ({
    addOn,
    status: status && {
      ...status,
      data: [...(isDeleted || hasEnded ? status.data : []), ...(status.former ?? [])],
    },
    hasEnded: true,
  }));
  const backup = backupOfData(ended, { namespace, volume, ...omitUndefined({ name }) }, Date.now());
  return backup.atMs === undefined ? { state: "none" } : backup;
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
