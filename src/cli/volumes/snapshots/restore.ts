/** `muster volume restore` and `muster volume clone`, which are one request with different targets. */
import { snapshotKeyOf } from "../../../client/snapshots-client.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { connect } from "../../root.ts";
import type { CliContext } from "../../terminal/console.ts";
import { usageFailure } from "../../terminal/failure.ts";
import { restoreBackup, restoreNamespace } from "../backups/restore.ts";
import type { VolumeCommand } from "../volume-command.ts";
import { dataHelp, resolveData } from "./data-argument.ts";
import { timeoutOption } from "./progress.ts";
import { runRestore } from "./run-restore.ts";
import { findSnapshot, snapshotHelp } from "./snapshot-argument.ts";

const forgetLostOption = [
  "--forget-lost",
  "abandon the present data if its machines are down; this cannot be undone",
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
    .option(...forgetLostOption)
    .addOption(timeoutOption())
    .action(async (text, { forgetLost, backup, all }, command) => {
      const flags = command.optsWithGlobals();
      const client = connect(flags, context);
      const invocation = { client, context, flags };
      const consent = omitUndefined({ forgetLost });
      if (all && text === undefined && backup === "latest")
        return restoreNamespace(invocation, flags.namespace, consent);
      if (all || text === undefined || (backup !== undefined && text.includes("@")))
        throw usageFailure(
          "name one snapshot or backup to restore",
          "use DATA@NAME, DATA --backup latest, DATA --backup ID, or --all --backup latest",
        );
      if (backup !== undefined)
        return restoreBackup(invocation, await resolveData(client, text, flags.namespace), backup, consent);
      const { snapshot, argument } = await findSnapshot(client, text, flags.namespace);
      const { of } = snapshot;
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
    .description("copy a snapshot into the volumes of another deployment, or into another shared volume")
    .argument("<snapshot>", snapshotHelp)
    .argument("<target>", dataHelp)
    .option("--replace", "replace the target's data, and keep that data as a snapshot")
    .option(...forgetLostOption)
    .addOption(timeoutOption())
    .action(async (text, target, { replace, forgetLost }, command) => {
      const flags = command.optsWithGlobals();
      const client = connect(flags, context);
      const into = await resolveData(client, target, flags.namespace);
      const { snapshot, argument } = await findSnapshot(client, text, flags.namespace);
      const request = { snapshot: snapshotKeyOf(snapshot), into, ...omitUndefined({ replace, forgetLost }) };
      await runRestore({ client, context, flags }, request, argument, "cloned");
    });
}
