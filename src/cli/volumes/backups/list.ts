/** `muster volume ls --backups`, and access to the repositories of a namespace's backup add-ons. */
import { readLineage } from "../../../addons/backup/lineage.ts";
import { allData, targetOf, type NamespaceState } from "../../../addons/backup/namespace-state.ts";
import { withRepository, type RepositoryAccess } from "../../../addons/backup/restic/container.ts";
import { shortBackupId, type Backup } from "../../../addons/backup/restic/repository.ts";
import { backupsOfOtherData, newestFirst, type Catalog } from "../../../addons/backup/restore-plan.ts";
import { backup } from "../../../addons/backup/backup.ts";
import { CommandFailure } from "../../../client/failures.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import { isBackupAddOn } from "../../../client/queries/backup-status.ts";
import { formatAge } from "../../../format/duration.ts";
import { isKnown } from "../../../model/deployment/listed-deployment.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { mainContainer } from "../../../model/deployment/template.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { ignoreRefusal } from "../../../model/problems/problem.ts";
import { sanitize } from "../../../model/sanitize.ts";
import { dataArgument, formatData } from "../../../model/storage/snapshot.ts";
import type { DeploymentView, VolumesView } from "../../../model/views.ts";
import { defaultsOf, parseLaunchCommand } from "../../addons/launch-command.ts";
import { formatSize } from "../../images/image-format.ts";
import { show } from "../../root.ts";
import type { CliContext } from "../../terminal/console.ts";
import { formatTable } from "../../terminal/table.ts";
import { resumeAdvice } from "./warnings.ts";

export type AddOn = RepositoryAccess & { readonly view: DeploymentView };
export type FoundBackup = Backup & { readonly access: RepositoryAccess };

/** Returns at least one add-on, or throws. Without `namespace`, searches all namespaces. */
export async function findAddOns(
  client: MusterClient,
  namespace: string | undefined,
): Promise<readonly AddOn[]> {
  const { role, caller } = await client.self();
  if (role !== "operator")
    throw new CommandFailure({
      code: "forbidden",
      message: `only an operator can list, start or restore backups, and ${caller} has the role ${role}`,
      next: "ask an operator; muster volume ls shows the age of the last backup, and editors can use muster volume snapshot",
    });
  const views = (await client.deployments(namespace)).filter(isKnown).filter(isBackupAddOn);
  if (views.length === 0)
    throw new CommandFailure({
      code: "not-found",
      message: `no backup add-on was found${namespace === undefined ? "" : ` in the namespace ${namespace}`}`,
      next:
        (await resumeAdvice(client, namespace)) ??
        "select its namespace with -n, or install it; muster add backup --help lists the parameters",
    });
  return views.map((view) => {
    const { command = [], files } = mainContainer(view.spec.template);
    const values = { ...defaultsOf(backup), ...parseLaunchCommand(command)?.given };
    return { view, self: { namespace: view.namespace, name: view.name }, values, files };
  });
}

/** Returns the complete backups, newest first. Needs neither a running add-on nor its store. */
async function findBackups(
  client: MusterClient,
  { console }: CliContext,
  addOns: readonly AddOn[],
): Promise<readonly FoundBackup[]> {
  const offSite = addOns.filter(({ values }) => values["repository"] !== undefined);
  if (offSite.length === 0)
    throw new CommandFailure({
      code: "not-found",
      message: "the backup add-on has no repository, so its backups are snapshots",
      next: "muster volume ls --snapshots lists them, and muster volume restore DATA@NAME restores one",
    });
  const found = new Array<readonly FoundBackup[]>();
  for (const access of offSite) {
    const backups = await withRepository(
      client,
      access,
      { signal: console.interrupted },
      async (repository) => {
        await repository.open({ mayCreate: false });
        return repository.list(access.self.namespace);
      },
    ).catch((error: unknown) => {
      if (console.interrupted.aborted) throw error;
      const name = deploymentName(access.self);
      throw new CommandFailure({
        code: "failed",
        message: `cannot read the backups of ${name}: ${errorMessage(error)}`,
        next:
          offSite.length > 1
            ? `to use only the other repositories, run: muster remove ${name}`
            : "nothing was changed; muster add backup corrects the parameters",
      });
    });
    found.push(backups.filter(({ isComplete }) => isComplete).map((one) => ({ ...one, access })));
  }
  return newestFirst(found);
}

export type FoundCatalog = Catalog<FoundBackup>;

export async function readCatalog(
  client: MusterClient,
  context: CliContext,
  addOns: readonly AddOn[],
): Promise<FoundCatalog> {
  const backups = await findBackups(client, context, addOns);
  const lineages = await Promise.all(
    addOns.map(({ self }) => readLineage(client, self).catch(ignoreRefusal)),
  );
  return { backups, lineages: lineages.filter((one) => one !== undefined) };
}

/** Without `views`, leaves out the deployments that do not respond. */
export async function readState(
  client: MusterClient,
  namespace: string,
  views?: readonly DeploymentView[],
  volumes?: VolumesView,
): Promise<NamespaceState> {
  const known = views ?? (await client.deployments(namespace)).filter(isKnown);
  const live = (await client.nodes()).filter(({ status }) => status === "alive" || status === "suspect");
  return {
    views: known.filter(({ status, spec }) => status === "active" && spec.template.oneOff === undefined),
    liveNodes: live.map(({ id }) => id),
    listed: (volumes ?? (await client.allVolumes({}))).nodes,
  };
}

export async function listBackups(
  context: CliContext,
  flags: { readonly json?: true },
  client: MusterClient,
  namespace: string | undefined,
): Promise<void> {
  const { backups, lineages } = await readCatalog(client, context, await findAddOns(client, namespace));
  const ofOtherData = new Set<string>();
  for (const [name, local] of Map.groupBy(backups, ({ of }) => of.namespace)) {
    const state = await readState(client, name);
    for (const data of allData(state, local))
      for (const { id, of } of backupsOfOtherData({ backups: local, lineages }, targetOf(state, data)))
        if (formatData(of) === formatData(data)) ofOtherData.add(id);
  }
  const rows = backups
    .map(({ id, of, volumes, bytes, atMs, lineage, identities = {}, isLive = false }) => ({
      id,
      of,
      volumes,
      bytes,
      atMs,
      installation: lineage,
      isOwnInstallation: lineages.includes(lineage),
      identities,
      isLive,
      isOtherData: ofOtherData.has(id),
    }))
    .toReversed()
    .toSorted((a, b) => formatData(a.of).localeCompare(formatData(b.of)));
  const furtherReplicas = backups.filter(({ of }) => (of.replica ?? 0) > 0);
  await show(context, flags, rows, () =>
    formatTable(
      ["DATA", "BACKUP", "VOLUMES", "SIZE", "TAKEN", "INSTALLATION", "IDENTITY"],
      rows.map((one) => [
        dataArgument(one.of, furtherReplicas),
        shortBackupId(one),
        one.volumes.join(","),
        formatSize(one.bytes),
        formatTaken(one),
        formatInstallation(one.installation, lineages),
        one.volumes.map((volume) => formatIdentity(one.identities[volume])).join(",") +
          (one.isOtherData ? ` (${one.isOwnInstallation ? "earlier" : "other"} data)` : ""),
      ]),
    ),
  );
}

export function formatInstallation(lineage: string, own: readonly string[]): string {
  return `${sanitize(lineage.replace(/^\d+\./, "").slice(0, 8)) || "-"}${own.includes(lineage) ? " (this one)" : ""}`;
}

function formatIdentity(identity: string | undefined): string {
  return identity === undefined ? "-" : sanitize(identity.slice(-16, -8));
}

export function formatTaken({ atMs, isLive }: Pick<Backup, "atMs" | "isLive">): string {
  return `${new Date(atMs).toISOString().slice(0, 16).replace("T", " ")} UTC (${formatAge(Date.now() - atMs)} ago${isLive === true ? ", live files" : ""})`;
}
