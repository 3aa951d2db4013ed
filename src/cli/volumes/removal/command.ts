/** `muster volume rm`: removes volumes, their copies, and snapshots. */
import { CommandFailure } from "../../../client/failures.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import { connect, show } from "../../root.ts";
import { announceLoss } from "../../terminal/confirm.ts";
import type { CliContext } from "../../terminal/console.ts";
import { usageFailure } from "../../terminal/failure.ts";
import { flag } from "../../terminal/flags.ts";
import { noteOutdatedJobs } from "../outdated-jobs-note.ts";
import { noteRemainingSnapshots } from "../snapshots/list.ts";
import { refuseSplitSnapshot, snapshotToRemove } from "../snapshots/remove.ts";
import type { VolumeCommand } from "../volume-command.ts";
import { parseMachine } from "../volume-move.ts";
import { removalLoss } from "./loss.ts";
import { formatVolumeName, removalTargets, type RemovalTarget } from "./targets.ts";

export function registerRemove(volume: VolumeCommand, context: CliContext): void {
  volume
    .command("rm")
    .description(
      "remove unused volumes, including all their data, or snapshots; a volume on another node needs --node or a confirmation; a shared replicated volume is removed from all nodes",
    )
    .argument(
      "<volume...>",
      "[NAMESPACE/]DEPLOYMENT/VOLUME, or just VOLUME for a shared volume; name the volumes of a replicated copy together, as in db/data,logs, and a CSI volume with its driver, as in db/data@disks; a snapshot is DATA@NAME",
    )
    .option(
      "--node <node>",
      "remove the volumes on this machine (default: the node that serves the request)",
      flag(parseMachine),
    )
    .option("--old", "remove only the old copies of these volumes on one node")
    .option("--copy", "remove only one node's copy of a shared replicated volume")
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
      if (options.node !== undefined && names.some((one) => one.includes("@")))
        throw usageFailure("--node does not apply to a snapshot or a CSI volume", "omit the flag");
      const given = names.filter((_, at) => found[at] === undefined);
      const mayAsk = options.yes !== true && context.console.terminal !== undefined;
      const failures: unknown[] = [];
      const targets: RemovalTarget[] = [];
      for (const text of given)
        try {
          targets.push(...(await removalTargets(client, text, flags.namespace, { ...options, mayAsk })));
        } catch (error) {
          // A mistake in the command line removes nothing, and a refusal leaves the other arguments alone.
          if (
            !(error instanceof ProblemError || error instanceof CommandFailure) ||
            error.problem.code === "usage"
          )
            throw error;
          failures.push(error);
        }
      const losses = (await Promise.all(targets.map((one) => removalLoss(client, one, isOld)))).flat();
      const notes = losses.map(({ text }) => text);
      const asks = options.yes !== true && losses.some(({ needsConfirmation }) => needsConfirmation);
      await announceLoss(context.console, flags, notes, asks ? "--yes" : undefined);
      const removed: string[] = [];
      for (const { key, volume: name, everywhere, node, identity } of targets)
        await (
          everywhere === undefined
            ? client.removeVolume(
                key,
                name,
                omitUndefined({ isOld, node: node?.id, identity, force: options.force }),
              )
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
      for (const { key, volume: name } of isOld || options.copy === true ? [] : targets)
        if (removed.includes(formatVolumeName({ ...key, volume: name })))
          await noteOutdatedJobs(
            { client, context, flags },
            key.name === undefined ? { ...key, volume: name } : key,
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
