/** `muster volume ...`: manages the data that deployments store on nodes. */
import type { VolumeKey } from "../../api/volumes.ts";
import type { OldCopyView } from "../../model/storage/volume-move.ts";
import type { VolumeView, VolumesView } from "../../model/views.ts";
import type { CliContext } from "../terminal/console.ts";
import { formatSize } from "../images/image-format.ts";
import { connect, type Program, show } from "../root.ts";
import { formatAge } from "../../format/duration.ts";
import { formatTable } from "../terminal/table.ts";
import { registerMove } from "./volume-move.ts";
import { registerVerify } from "./volume-verify.ts";
import type { CsiVolumeView } from "../../model/storage/csi.ts";
import { copyRows, formatCopyCells, type CopyRow, asShared } from "./copy-rows.ts";
import { afterOption, limitOption, noteNextPage, pageFrom } from "../terminal/page-flags.ts";
import { registerForget } from "./volume-forget.ts";
import { registerRemove } from "./removal/command.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { ignoreRefusal } from "../../model/problems/problem.ts";
import { formatDeclaration } from "../../model/storage/volume-users.ts";
import { volumeCommand } from "./volume-command.ts";
import { Option } from "@commander-js/extra-typings";
import { registerExport, registerImport } from "./archives/commands.ts";
import { listBackups } from "./backups/list.ts";
import { registerBackup } from "./backups/start.ts";
import { listSnapshots } from "./snapshots/list.ts";
import { registerClone, registerRestore } from "./snapshots/restore.ts";
import { registerSnapshot } from "./snapshots/take.ts";
import { withBackups } from "./backup-column.ts";
import { asWarnings } from "./backups/warnings.ts";
import { formatBackup, formatCheck, type BackupSummary } from "../../format/backup-summary.ts";

export function registerVolume(program: Program, context: CliContext): void {
  const volume = volumeCommand(program);
  volume
    .command("ls")
    .description(
      "list the volumes on all nodes, including those of deleted deployments; -n filters by namespace",
    )
    .option(
      "--old",
      "list only the old copies left behind by moves and replicated volumes; --json includes them only with this flag",
    )
    .addOption(new Option("--snapshots", "list the snapshots instead").conflicts(["old", "limit", "after"]))
    .addOption(
      new Option("--backups", "list the backups in the backup add-on's repository instead").conflicts([
        "snapshots",
        "old",
        "limit",
        "after",
      ]),
    )
    .addOption(limitOption())
    .addOption(afterOption())
    .action(async (options, command) => {
      const flags = command.optsWithGlobals();
      const client = connect(flags, context);
      const isLimited = command.getOptionValueSourceWithGlobals("namespace") === "cli";
      if (options.backups === true)
        return listBackups(context, flags, client, isLimited ? flags.namespace : undefined);
      if (options.snapshots === true)
        return listSnapshots(context, flags, client, isLimited ? flags.namespace : undefined);
      const all = await client.allVolumes(pageFrom(options));
      const { nodes, csi = [], unreachable } = all;
      const isListed = ({ namespace }: VolumeKey): boolean => !isLimited || namespace === flags.namespace;
      const plain = await plainRows(client, all, isListed);
      const rows = [...plain, ...(await copyRows(client, all)).map(asShared), ...csi.map(csiRow)];
      const { volumes, warnings } = await withBackups(
        client,
        rows.filter(isListed),
        isLimited ? flags.namespace : undefined,
      );
      const old = nodes.flatMap(({ oldCopies = [], nodeName }) =>
        oldCopies.filter(isListed).map((each) => asShared({ ...each, node: nodeName })),
      );
      // Without `--old`, JSON output omits the old copies that moves left behind. Otherwise a script that
      // looks up a volume's machine could get the machine of an old copy.
      if (options.old === true) await show(context, flags, old, formatVolumes);
      else await show(context, flags, volumes, () => formatVolumes([...volumes, ...old]));
      if (old.length > 0 && flags.json !== true)
        await context.console.writeError(
          "note: most old copies are removed after a week; muster volume rm --old VOLUME --node NODE removes one now\n",
        );
      if (flags.json !== true) await context.console.writeError(asWarnings(warnings));
      await noteNextPage(context, all);
      if (unreachable.length > 0)
        await context.console.writeError(
          `note: this list may be incomplete: no response from ${unreachable.join(", ")}\n`,
        );
    });
  registerSnapshot(volume, context);
  registerRestore(volume, context);
  registerClone(volume, context);
  registerImport(volume, context);
  registerExport(volume, context);
  registerBackup(volume, context);
  registerMove(volume, context);
  registerVerify(volume, context);
  registerForget(volume, context);
  registerRemove(volume, context);
}

interface PlainRow extends Omit<VolumeView, "copy"> {
  readonly node: string;
  /** Set for a volume that is not in use, but not left over either. */
  readonly note?: string;
}

async function plainRows(
  client: MusterClient,
  { nodes }: VolumesView,
  isListed: (key: VolumeKey) => boolean,
): Promise<readonly PlainRow[]> {
  const rows = nodes.flatMap(({ node, nodeName, volumes }) =>
    volumes
      .filter((one) => one.copy === undefined && isListed(one))
      .map((one) => ({ ...one, node, nodeName })),
  );
  const namespaces = new Set(rows.flatMap(({ isInUse, namespace }) => (isInUse ? [] : namespace)));
  const lists = new Map(
    await Promise.all(
      [...namespaces].map(async (one) => [one, await client.deployments(one).catch(ignoreRefusal)] as const),
    ),
  );
  return rows.map(({ nodeName, ...row }) => {
    const deployments = lists.get(row.namespace);
    const declaration = deployments === undefined ? "not in use" : formatDeclaration(row, deployments);
    const note = declaration ?? (row.isNeverUsed && "not used yet");
    return { ...row, node: nodeName, ...(row.isInUse ? {} : omitUndefined({ note })) };
  });
}

function formatVolumes(
  volumes: readonly ((PlainRow | OldCopyView | CopyRow) & {
    readonly node: string;
    readonly backup?: BackupSummary;
  })[],
): string {
  const place = ({ namespace, name = "", volume, node }: (typeof volumes)[number]): string =>
    `${namespace}/${name}/${volume}/${node}`;
  const hasBackups = volumes.some(({ backup }) => backup !== undefined);
  const hasChecks = volumes.some(({ backup }) => backup?.isOffSite === true);
  return formatTable(
    [
      "NAMESPACE",
      "DEPLOYMENT",
      "VOLUME",
      "NODE",
      "SIZE",
      "LAST USED",
      "STATUS",
      ...(hasBackups ? ["BACKUP"] : []),
      ...(hasChecks ? ["CHECKED"] : []),
    ],
    volumes
      .toSorted((a, b) => (place(a) < place(b) ? -1 : 1))
      .map((one) => [
        ...[one.namespace, one.name ?? "(shared)", one.volume, one.node],
        ...("copy" in one
          ? formatCopyCells(one)
          : [one.bytes === undefined ? "?" : formatSize(one.bytes), ...formatUsage(one)]),
        ...(hasBackups ? [one.backup === undefined ? "-" : formatBackup(one.backup, Date.now())] : []),
        ...(hasChecks ? [(one.backup && formatCheck(one.backup, Date.now())) ?? "-"] : []),
      ]),
  );
}

function csiRow(view: CsiVolumeView): VolumeView & { readonly node: string } {
  return { ...view, node: view.attachedTo.join(",") || "-", isInUse: view.attachedTo.length > 0 };
}

function formatUsage(
  one: PlainRow | (VolumeView & CsiVolumeView) | OldCopyView,
): readonly [lastUsed: string, status: string] {
  const ago = (atMs: number): string => `${formatAge(Date.now() - atMs)} ago`;
  if ("driver" in one) {
    const state =
      one.isDeleting === true
        ? "partly removed"
        : one.id === undefined
          ? "not created yet"
          : one.isInUse
            ? "attached"
            : "detached";
    return [one.isInUse ? "now" : ago(one.usedAtMs), `CSI driver ${one.driver}: ${state}`];
  }
  if ("missing" in one)
    return ["-", one.missing === "replaced" ? "other data than recorded" : "data missing"];
  if ("isInUse" in one) return one.isInUse ? ["now", "in use"] : [ago(one.usedAtMs), one.note ?? "left over"];
  return [ago(one.atMs), one.movedTo === undefined ? "old copy" : `old copy: moved to ${one.movedTo}`];
}
