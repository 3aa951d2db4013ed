/** `muster volume import` and `muster volume export`. */
import type { MusterClient } from "../../../client/muster-client.ts";
import { nodesNamed } from "../../../model/fleet/member.ts";
import type { NodeId } from "../../../model/ids.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import { sanitize } from "../../../model/sanitize.ts";
import { formatSize } from "../../images/image-format.ts";
import { connect, show } from "../../root.ts";
import type { CliContext } from "../../terminal/console.ts";
import { usageFailure } from "../../terminal/failure.ts";
import { flag } from "../../terminal/flags.ts";
import { timeoutOption } from "../snapshots/progress.ts";
import { forgetLostOption } from "../snapshots/restore.ts";
import { findSnapshot } from "../snapshots/snapshot-argument.ts";
import { pauseLimitOption } from "../snapshots/take.ts";
import type { VolumeCommand } from "../volume-command.ts";
import { parseMachine } from "../volume-move.ts";
import { candidatesOf } from "../volume-target.ts";
import { findTarget, severalVolumes, volumeHelp } from "./archive-target.ts";
import { checkFolder, exportToFolder, exportToOutput, type ExportSource } from "./export-archive.ts";
import { importArchives } from "./import-archives.ts";
import { sourceAt } from "./sources.ts";

export function registerImport(volume: VolumeCommand, context: CliContext): void {
  volume
    .command("import")
    .description("fill a volume from a local folder or a tar archive, also before the first apply")
    .argument("[data]", volumeHelp)
    .argument(
      "[path]",
      "a folder, a tar file, or - for a tar archive on standard input; gzip and zstd are detected",
    )
    .option("--replace", "replace the volume's data, and keep that data as a snapshot")
    .option(...forgetLostOption)
    .option("--node <name>", "the machine for a volume that does not exist yet", flag(parseMachine))
    .addOption(timeoutOption())
    .action(async (text, path, { replace, forgetLost, node: nodeName }, command) => {
      const flags = command.optsWithGlobals();
      const client = connect(flags, context);
      const invocation = { client, context, flags };
      const options = omitUndefined({ replace, forgetLost });
      const node = nodeName === undefined ? undefined : await findNode(client, nodeName);
      if (text === undefined || !path)
        throw usageFailure(
          "name the volume and the source",
          "for example: muster volume import shop/volume:db ./db",
        );
      if (path === "-" && context.console.terminal !== undefined)
        throw usageFailure(
          "standard input is a terminal",
          "pipe a tar archive into the command, or name a folder or a file",
        );
      const target = await findTarget(client, await candidatesOf(client, text, flags.namespace));
      const label = path === "-" ? "standard input" : path;
      const source = {
        ...target,
        ...(await sourceAt(path, context.console)),
        label,
        ...omitUndefined({ node }),
      };
      await importArchives(invocation, [source], options);
    });
}

export function registerExport(volume: VolumeCommand, context: CliContext): void {
  volume
    .command("export")
    .description(
      "write a consistent copy of a volume to a local folder or a tar archive, while the application runs",
    )
    .argument("[data]", `${volumeHelp}; with @NAME, that snapshot of it`)
    .argument("[path]", "a new or empty folder, or - for a tar archive on standard output")
    .addOption(pauseLimitOption())
    .addOption(timeoutOption())
    .action(async (text, path, { within: withinMs }, command) => {
      const flags = command.optsWithGlobals();
      const client = connect(flags, context);
      const invocation = { client, context, flags };
      if (text === undefined || !path)
        throw usageFailure(
          "name the volume and the destination",
          "for example: muster volume export shop/volume:db ./db",
        );
      checkDestination(context, path);
      const source = { ...(await findSource(client, text, flags.namespace)), withinMs };
      if (path === "-") return void (await exportToOutput(invocation, source));
      const done = await exportToFolder(invocation, source, path);
      await show(
        context,
        flags,
        { ...done, path },
        () =>
          `${done.volume} on ${done.nodeName}: exported ${formatSize(done.archiveBytes)} to ${sanitize(path)}\n`,
      );
    });
}

function checkDestination({ console }: CliContext, path: string): void {
  const redirect = "use - as the path, and redirect the output: - > FILE.tar, or - | gzip > FILE.tar.gz";
  if (path === "-" && (console.isOutputTerminal ?? console.terminal !== undefined))
    throw usageFailure("a tar archive is not written to a terminal", redirect);
  if (/\.(tar(\.\w+)?|tgz)$/i.test(path))
    throw usageFailure(`${path} would be a folder, not an archive`, redirect);
  if (path !== "-") checkFolder(path);
}

async function findSource(client: MusterClient, text: string, namespace: string): Promise<ExportSource> {
  if (!text.includes("@")) return findTarget(client, await candidatesOf(client, text, namespace));
  const { snapshot, volumes = snapshot.volumes } = await findSnapshot(client, text, namespace, "snapshot", {
    allowsPart: true,
  });
  const [volume = "", another] = volumes;
  const { of, id } = snapshot;
  if (another !== undefined)
    throw severalVolumes(
      text,
      volumes.map((one) => `${of.namespace}/${of.name}/${one}@${id}`),
    );
  return { data: of, volume, snapshot };
}

async function findNode(client: MusterClient, name: string): Promise<NodeId> {
  const nodes = nodesNamed(await client.nodes(), name);
  const found = nodes.find(({ status }) => status === "alive") ?? nodes[0];
  if (found !== undefined) return found.id;
  throw new ProblemError({
    code: "not-found",
    message: `there is no node ${name}`,
    next: "muster nodes lists the nodes",
  });
}
