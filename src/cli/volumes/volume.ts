/** `muster volume ...`: manages the data that deployments store on nodes. */
import type { VolumeKey } from "../../api/volumes.ts";
import type { OldCopyView } from "../../model/storage/volume-move.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import type { VolumeView, VolumesView } from "../../model/views.ts";
import { commandOf } from "../../model/problems/advice-text.ts";
import { volumeNameOf } from "../../manifest/compose/volumes/mount-lists.ts";
import type { CliContext } from "../terminal/console.ts";
import { confirm, announceLoss } from "../terminal/confirm.ts";
import { usageFailure } from "../terminal/failure.ts";
import { formatSize } from "../images/image-format.ts";
import { connect, type Program, show } from "../root.ts";
import { formatAge } from "../../format/duration.ts";
import { formatTable } from "../terminal/table.ts";
import { deploymentTarget } from "../terminal/target.ts";
import { registerMove } from "./volume-move.ts";
import { registerVerify } from "./volume-verify.ts";
import type { CsiVolumeView } from "../../model/storage/csi.ts";
import { copyRows, formatCopyCells, type CopyRow, asShared } from "./copy-rows.ts";
import { afterOption, limitOption, noteNextPage, pageFrom } from "../terminal/page-flags.ts";
import type { AbandonedView } from "../../api/deployments.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { ignoreRefusal } from "../../model/problems/problem.ts";
import { sanitize } from "../../model/sanitize.ts";
import { formatDeclaration } from "../../model/storage/volume-users.ts";
import { formatVolumeName, removalLoss, type RemovalTarget, removalTargets } from "./removal-loss.ts";
import { volumeCommand, type VolumeCommand } from "./volume-command.ts";
import { dataOwner } from "./volume-target.ts";
import { isHolderName, volumePrefix, wordedFor } from "../../format/volume-names.ts";
import { volumeOfHolderName } from "../../model/storage/guest-volume.ts";
import { Option } from "@commander-js/extra-typings";
import { listBackups } from "./backups/list.ts";
import { registerBackup } from "./backups/start.ts";
import { listSnapshots, noteRemainingSnapshots } from "./snapshots/list.ts";
import { refuseSplitSnapshot, snapshotToRemove } from "./snapshots/remove.ts";
import { registerClone, registerRestore } from "./snapshots/restore.ts";
import { registerSnapshot } from "./snapshots/take.ts";
import { withBackups } from "./backup-column.ts";
import { asWarnings } from "./backups/warnings.ts";
import { formatBackup, formatCheck, type BackupSummary } from "../../format/backup-summary.ts";

const emptyStart =
  "Its replicas start on another machine with an empty volume, unless that machine has older data";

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
          "note: most old copies are removed after a week; muster volume rm --old VOLUME, on the copy's machine, removes one now\n",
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
  registerBackup(volume, context);
  registerMove(volume, context);
  registerVerify(volume, context);
  registerForget(volume, context);
  registerRemove(volume, context);
}

function registerForget(volume: VolumeCommand, context: CliContext): void {
  volume
    .command("forget")
    .description(
      "abandon the data on a permanently lost machine, so that the replicas waiting for it start elsewhere, from another copy or with an empty volume",
    )
    .argument("<deployment>", "NAME or NAMESPACE/NAME of a deployment, or of a shared replicated volume")
    .argument("<node>", "the lost machine")
    .option("--yes", "skip the confirmation prompt")
    .option("--dry-run", "only show what would be lost, and from which data each replica would continue")
    .action(async (name, node, options, command) => {
      const flags = command.optsWithGlobals();
      const client = connect(flags, context);
      const key = await dataOwner(client, deploymentTarget(name, flags.namespace));
      const deployment = deploymentName(key);
      const formatPreview = ({ notes = [] }: AbandonedView): string =>
        [`This abandons the data of ${deployment} on ${node}:`, ...notes]
          .map((line) => sanitize(wordedFor(key.name, line)))
          .join("\n  ");
      if (options.dryRun === true) {
        const preview = { ...key, node, forgotten: false, ...(await client.previewForgetData(key, node)) };
        return show(context, flags, preview, () => `${formatPreview(preview)}\nNothing was changed.\n`);
      }
      if (options.yes !== true && context.console.terminal !== undefined) {
        const preview = await client.previewForgetData(key, node);
        const stop = isHolderName(key.name)
          ? "stop the volume's users"
          : `run: ${commandOf({ kind: "stop", deployment })}`;
        await confirm(
          context.console,
          `${formatPreview(preview)}\nTo restore a backup before the replicas start, first ${stop}`,
        );
      }
      const abandoned = await client.forgetData(key, node);
      const outcome = abandoned.notes?.map((note) => `\n  ${note}`).join("") ?? ` ${emptyStart}.`;
      await show(context, flags, { ...key, node, forgotten: true, ...abandoned }, () =>
        wordedFor(key.name, `${deployment}: the data on ${node} is abandoned.${outcome}\n`),
      );
    });
}

function registerRemove(volume: VolumeCommand, context: CliContext): void {
  volume
    .command("rm")
    .description(
      "remove unused volumes on this node or of a CSI driver, including all their data; a shared replicated volume is removed from all nodes, and a snapshot from any node",
    )
    .argument(
      "<volume...>",
      "[NAMESPACE/]DEPLOYMENT/VOLUME, or just VOLUME for a shared volume; name the volumes of a replicated copy together, as in db/data,logs, and a CSI volume with its driver, as in db/data@disks; a snapshot is DATA@NAME",
    )
    .option("--old", "remove only the old copies of these volumes on this node")
    .option("--copy", "remove only this node's copy of a shared replicated volume")
    .option("--force", "drop the record of a CSI volume whose creation keeps failing")
    .option("--yes", "skip the confirmation prompt")
    .action(async (names, options, command) => {
      const isOld = options.old === true;
      const flags = command.optsWithGlobals();
      const client = connect(flags, context);
      await refuseSplitSnapshot(client, names, flags.namespace);
      const found = await Promise.all(names.map((text) => snapshotToRemove(client, text, flags.namespace)));
      const snapshots = new Map(
        found.flatMap((one) => (one === undefined ? [] : [[one.argument, one.snapshot]])),
      );
      if (snapshots.size > 0 && (isOld || options.copy === true))
        throw usageFailure("--old and --copy do not apply to a snapshot", "omit the flag");
      if (options.force === true && (isOld || snapshots.size > 0 || names.some((one) => !one.includes("@"))))
        throw usageFailure("--force applies only to a CSI volume, such as db/data@disks", "use --yes");
      const given = names.flatMap((text, at) =>
        found[at] === undefined ? volumeTarget(text, flags.namespace) : [],
      );
      const targets = (await Promise.all(given.map((one) => removalTargets(client, one, options)))).flat();
      const losses = (await Promise.all(targets.map((one) => removalLoss(client, one, isOld)))).flat();
      const notes = losses.map(({ text }) => text);
      const asks = options.yes !== true && losses.some(({ needsConfirmation }) => needsConfirmation);
      await announceLoss(context.console, flags, notes, asks ? "--yes" : undefined);
      const removed: string[] = [];
      const failures: unknown[] = [];
      for (const { key, volume: name, everywhere } of targets)
        await (
          everywhere === undefined
            ? client.removeVolume(key, name, omitUndefined({ isOld, force: options.force }))
            : client.removeReplicatedVolume(key.namespace, name)
        ).then(
          () => removed.push(formatVolumeName({ ...key, volume: name })),
          (error: unknown) => failures.push(error),
        );
      for (const [argument, snapshot] of snapshots)
        await client.snapshots.remove(snapshot).then(
          () => removed.push(argument),
          (error: unknown) => failures.push(error),
        );
      // Print the successful removals before reporting the first failure.
      if (removed.length > 0)
        await show(context, flags, { removed, notes }, () =>
          removed
            .map((name) => `${name}: ${isOld ? "old copy " : options.copy === true ? "copy " : ""}removed\n`)
            .join(""),
        );
      if (failures.length > 0) throw failures[0];
      if (!isOld && options.copy !== true)
        await noteRemainingSnapshots(
          context,
          flags,
          client,
          targets.map((one) => ({ ...one.key, volume: one.volume })),
        );
    });
}

function volumeTarget(text: string, namespace: string): RemovalTarget {
  const at = text.lastIndexOf("/");
  if (text.startsWith(volumePrefix, at + 1)) {
    const holder = deploymentTarget(text, namespace);
    return { key: { namespace: holder.namespace }, volume: volumeOfHolderName(holder.name) ?? "" };
  }
  if (at === -1 && text !== "")
    return { key: { namespace }, volume: /^[a-z0-9][\w.-]*$/i.test(text) ? volumeNameOf(text) : text };
  if (at < 1 || at === text.length - 1)
    throw usageFailure(
      `${JSON.stringify(text)} is not a valid volume name`,
      "use DEPLOYMENT/VOLUME, or VOLUME for a shared volume",
    );
  return { key: deploymentTarget(text.slice(0, at), namespace), volume: text.slice(at + 1) };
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
    const note = deployments === undefined ? "not in use" : formatDeclaration(row, deployments);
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
  if ("isInUse" in one) return one.isInUse ? ["now", "in use"] : [ago(one.usedAtMs), one.note ?? "left over"];
  return [ago(one.atMs), one.movedTo === undefined ? "old copy" : `old copy: moved to ${one.movedTo}`];
}
