/** `muster volume restore` and `muster volume clone`, which are one request with different targets. */
import { snapshotKeyOf } from "../../../client/snapshots-client.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { connect } from "../../root.ts";
import type { CliContext } from "../../terminal/console.ts";
import { usageFailure } from "../../terminal/failure.ts";
import { cloneBackup } from "../backups/clone.ts";
import { restoreNamespace } from "../backups/restore-all.ts";
import { restoreBackup } from "../backups/restore.ts";
import { cloneNamespace } from "../namespaces/clone.ts";
import { partialOption, refuseWholeDeployment } from "../omitted-data.ts";
import type { VolumeCommand } from "../volume-command.ts";
import { dataHelp, resolveData } from "./data-argument.ts";
import { timeoutOption } from "./progress.ts";
import { restoreTarget } from "./restore-target.ts";
import { runRestore } from "./run-restore.ts";
import { findSnapshot, snapshotHelp } from "./snapshot-argument.ts";

export const forgetLostOption = [
  "--forget-lost",
  "abandon the present data if its machines are down or its disk is missing; this cannot be undone",
] as const;

const skipDamagedOption = [
  "--skip-damaged",
  "with --backup: leave out the files that the repository cannot return, and list them",
] as const;

export function registerRestore(volume: VolumeCommand, context: CliContext): void {
  volume
    .command("restore")
    .description(
      "replace data with its snapshot or backup, and keep the replaced data as another snapshot; the deployments that use the data restart",
    )
    .argument("[snapshot]", `${snapshotHelp}; with --backup, only DATA`)
    .option("--backup <id>", "restore from the backup add-on's repository: latest, or an ID")
    .option("--all", "with --backup latest: restore all missing or lost data of the namespace")
    .option(
      "--in-place",
      "with --backup: delete the data of plain volumes before the download, which then needs no room for a second copy; no snapshot keeps the deleted data",
    )
    .option(...forgetLostOption)
    .option(...skipDamagedOption)
    .addOption(timeoutOption())
    .action(async (text, { forgetLost, skipDamaged, inPlace, backup, all }, command) => {
      const flags = command.optsWithGlobals();
      const client = connect(flags, context);
      const invocation = { client, context, flags };
      if (backup === undefined) refuseBackupOptions({ "--skip-damaged": skipDamaged, "--in-place": inPlace });
      if (all && inPlace)
        throw usageFailure(
          "--all replaces no data, so it takes no --in-place",
          "name the data instead of --all",
        );
      const consent = omitUndefined({ forgetLost, skipDamaged });
      if (all && text === undefined && backup === "latest")
        return restoreNamespace(invocation, flags.namespace, consent);
      if (all || text === undefined || (backup !== undefined && text.includes("@")))
        throw usageFailure(
          "name one snapshot or backup to restore",
          "use DATA@NAME, DATA --backup latest, DATA --backup ID, or --all --backup latest",
        );
      const named = { text, namespace: flags.namespace };
      if (backup !== undefined) {
        const data = await resolveData(client, text, flags.namespace);
        await refuseWholeDeployment(client, named, "backup");
        return restoreBackup(invocation, data, backup, { ...consent, ...omitUndefined({ inPlace }) });
      }
      const { snapshot, argument } = await findSnapshot(client, text, flags.namespace);
      await refuseWholeDeployment(client, named, "snapshot", snapshot.volumes);
      const of = await restoreTarget(
        client,
        snapshot,
        (to) => `muster volume clone ${argument} ${to} --replace`,
      );
      const into = of.name === undefined ? of : { replica: 0, ...of };
      const request = {
        snapshot: snapshotKeyOf(snapshot),
        into,
        replace: true,
        ...consent,
      };
      await runRestore(invocation, request, argument);
    });
}

export function registerClone(volume: VolumeCommand, context: CliContext): void {
  volume
    .command("clone")
    .description(
      "copy a snapshot or a backup into the volumes of another deployment, or into another shared volume; --all copies all data of a namespace into another namespace",
    )
    .argument("<snapshot>", `${snapshotHelp}; with --backup, only DATA; with --all, a namespace`)
    .argument("<target>", `${dataHelp}; with --all, a namespace`)
    .option("--all", "copy all volumes of a namespace, from the live data or with --backup latest")
    .option("--backup <id>", "copy from the backup add-on's repository: latest, or an ID")
    .option("--path <path>", "with --backup: copy only this file or directory, given as VOLUME/PATH")
    .option(...partialOption("with --all"))
    .option("--replace", "replace the target's data, and keep that data as a snapshot")
    .option(...forgetLostOption)
    .option(...skipDamagedOption)
    .addOption(timeoutOption())
    .action(
      async (text, target, { all, backup, path, partial, replace, forgetLost, skipDamaged }, command) => {
        const flags = command.optsWithGlobals();
        const client = connect(flags, context);
        if (backup === undefined) refuseBackupOptions({ "--skip-damaged": skipDamaged, "--path": path });
        if (all) {
          if ((path ?? forgetLost ?? skipDamaged) !== undefined || (backup ?? "latest") !== "latest")
            throw usageFailure(
              "--all takes only --backup latest, --partial and --replace",
              "for a backup's ID, --path, --forget-lost or --skip-damaged, clone one volume or deployment at a time",
            );
          const options = {
            fromBackups: backup !== undefined,
            replace: replace === true,
            isPartial: partial === true,
          };
          const once = { ...flags, printed: new Set<string>() };
          return cloneNamespace({ client, context, flags: once }, text, target, options);
        }
        if (partial)
          throw usageFailure("--partial requires --all", "name the volumes instead, as in db/data@NAME");
        const named = { text, namespace: flags.namespace };
        const into = await resolveData(client, target, flags.namespace);
        const consent = omitUndefined({ replace, forgetLost, skipDamaged });
        if (backup !== undefined) {
          if (text.includes("@"))
            throw usageFailure(
              "name one snapshot or backup to clone",
              "use DATA@NAME TARGET, or DATA TARGET --backup latest|ID",
            );
          if (path === undefined) await refuseWholeDeployment(client, named, "backup");
          return cloneBackup({ client, context, flags }, { ...named, id: backup, path }, into, consent);
        }
        const { snapshot, argument } = await findSnapshot(client, text, flags.namespace);
        await refuseWholeDeployment(client, named, "snapshot", snapshot.volumes);
        const request = { snapshot: snapshotKeyOf(snapshot), into, ...consent };
        await runRestore({ client, context, flags }, request, argument, "cloned");
      },
    );
}

function refuseBackupOptions(options: Readonly<Record<string, string | true | undefined>>): void {
  const [name] = Object.keys(omitUndefined(options));
  if (name !== undefined)
    throw usageFailure(`${name} applies only to a backup`, "add --backup latest, or --backup ID");
}
