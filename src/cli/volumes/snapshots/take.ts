/** `muster volume snapshot`. */
import { Option } from "@commander-js/extra-typings";
import { joined } from "../../../format/counting.ts";
import { formatDuration, formatPassTime } from "../../../format/duration.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import {
  defaultPauseLimitMs,
  pauseLimitMaxMs,
  snapshotNamePattern,
} from "../../../model/storage/snapshot.ts";
import { formatSize } from "../../images/image-format.ts";
import { connect, show } from "../../root.ts";
import type { CliContext } from "../../terminal/console.ts";
import { flag } from "../../terminal/flags.ts";
import type { VolumeCommand } from "../volume-command.ts";
import { parseWithin } from "../volume-move.ts";
import { dataHelp, resolveData } from "./data-argument.ts";
import { resultOf, runOperation, timeoutOption } from "./progress.ts";
import { refuseWholeDeployment } from "../omitted-data.ts";

export const pauseLimitOption = () =>
  new Option("--within <duration>", "fail rather than pause the containers for longer")
    .argParser(flag(parsePauseLimit))
    .default(defaultPauseLimitMs);

export function registerSnapshot(volume: VolumeCommand, context: CliContext): void {
  volume
    .command("snapshot")
    .description(
      "save a consistent copy of a replica's volumes, or of a shared volume, on the same machine, while the application runs",
    )
    .argument("<name>", dataHelp)
    .option("--name <name>", "the snapshot's name (default: the time in UTC)", flag(parseSnapshotName))
    .addOption(pauseLimitOption())
    .addOption(timeoutOption())
    .action(async (text, { name, within }, command) => {
      const flags = command.optsWithGlobals();
      const client = connect(flags, context);
      const of = await resolveData(client, text, flags.namespace, { allowsPart: true });
      await refuseWholeDeployment(client, { text, namespace: flags.namespace }, "new snapshot");
      const request = { of, withinMs: within, ...omitUndefined({ name }) };
      const done = await runOperation({ client, context, flags }, ({ snapshots }) => snapshots.take(request));
      const { snapshot, argument } = await resultOf(client, done);
      const content =
        snapshot === undefined ? "" : ` ${joined(snapshot.volumes)} (${formatSize(snapshot.bytes)})`;
      const pause = done.pauseMs === undefined ? "" : `; writes paused for ${formatPassTime(done.pauseMs)}`;
      await show(
        context,
        flags,
        { snapshot: argument, ...done, ...snapshot },
        () => `${argument}: saved${content} on ${done.nodeName}${pause}\n`,
      );
    });
}

function parseSnapshotName(text: string): Outcome<string, string> {
  return snapshotNamePattern.test(text)
    ? ok(text)
    : refused(
        "must have at most 63 lowercase letters, digits, '.', '_' or '-', and start with a letter or digit",
      );
}

function parsePauseLimit(text: string): Outcome<number, string> {
  const limit = parseWithin(text);
  return limit.ok && limit.value > pauseLimitMaxMs
    ? refused(`must be at most ${formatDuration(pauseLimitMaxMs)}`)
    : limit;
}
