/** `muster volume import` and `muster volume export`. */
import type { MusterClient } from "../../../client/muster-client.ts";
import { nodesNamed } from "../../../model/fleet/member.ts";
import type { NodeId } from "../../../model/ids.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import { sanitize } from "../../../model/sanitize.ts";
import { formatSize } from "../../images/image-format.ts";
import {
  appendValue,
  envFileOption,
  profileOption,
  type FileFlags,
} from "../../deployments/apply/file-flags.ts";
import { exportProject } from "../docker/export-project.ts";
import { importProject } from "../docker/import-project.ts";
import { readProject } from "../docker/project.ts";
import { connect, explicitNamespace, show } from "../../root.ts";
import type { CliContext } from "../../terminal/console.ts";
import { usageFailure } from "../../terminal/failure.ts";
import { flag } from "../../terminal/flags.ts";
import { timeoutOption } from "../snapshots/progress.ts";
import { forgetLostOption } from "../snapshots/restore.ts";
import { findSnapshot } from "../snapshots/snapshot-argument.ts";
import { pauseLimitOption } from "../snapshots/take.ts";
import { partialOption, refuseWholeDeployment } from "../omitted-data.ts";
import type { VolumeCommand } from "../volume-command.ts";
import { parseMachine } from "../volume-move.ts";
import { candidatesOf } from "../volume-target.ts";
import { findImportTarget, findTarget, severalVolumes, volumeHelp } from "./archive-target.ts";
import { checkFolder, exportToFolder, exportToOutput, type ExportSource } from "./export-archive.ts";
import { importArchives } from "./import-archives.ts";
import { sourceAt } from "./sources.ts";

const projectFlags = "-f, --file <path>";

export function registerImport(volume: VolumeCommand, context: CliContext): void {
  volume
    .command("import")
    .description(
      "fill a volume from a local folder or a tar archive, or all volumes of a stopped Compose project from Docker; works before the first apply",
    )
    .argument("[data]", volumeHelp)
    .argument(
      "[path]",
      "a folder, a tar file, or - for a tar archive on standard input; gzip and zstd are detected",
    )
    .option(
      projectFlags,
      "import the named volumes and the folders of this Compose file; may be repeated",
      appendValue,
      [],
    )
    .option(...envFileOption)
    .option(...profileOption)
    .option(...partialOption("with -f"))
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
      if (namesProject(flags, text)) {
        const project = await readProject(flags, explicitNamespace(command, flags, context), context);
        return importProject(invocation, project, {
          ...options,
          ...omitUndefined({ node }),
          isPartial: flags.partial === true,
        });
      }
      if (text === undefined || !path)
        throw usageFailure(
          "name the volume and the source, or a Compose file",
          "for example: muster volume import shop/volume:db ./db, or muster volume import -f compose.yaml",
        );
      if (path === "-" && context.console.terminal !== undefined)
        throw usageFailure(
          "standard input is a terminal",
          "pipe a tar archive into the command, or name a folder or a file",
        );
      const target = await findImportTarget(client, await candidatesOf(client, text, flags.namespace));
      await refuseWholeDeployment(client, { text, namespace: flags.namespace }, "archive");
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
    .option(
      projectFlags,
      "export into Docker's volumes and the folders of this Compose file; may be repeated",
      appendValue,
      [],
    )
    .option(...envFileOption)
    .option(...profileOption)
    .addOption(pauseLimitOption())
    .addOption(timeoutOption())
    .action(async (text, path, { within: withinMs }, command) => {
      const flags = command.optsWithGlobals();
      const client = connect(flags, context);
      const invocation = { client, context, flags };
      if (namesProject(flags, text)) {
        const project = await readProject(flags, explicitNamespace(command, flags, context), context);
        return exportProject(invocation, project, withinMs);
      }
      if (text === undefined || !path)
        throw usageFailure(
          "name the volume and the destination, or a Compose file",
          "for example: muster volume export shop/volume:db ./db, or muster volume export -f compose.yaml",
        );
      checkDestination(context, path);
      const source = { ...(await findSource(client, text, flags.namespace)), withinMs };
      await refuseWholeDeployment(client, { text, namespace: flags.namespace }, "archive", [source.volume]);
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

function namesProject(
  { file, envFile, profile, partial }: FileFlags & { readonly partial?: true },
  data: string | undefined,
): boolean {
  if (file.length > 0 && data !== undefined)
    throw usageFailure(
      "-f names a Compose file, and cannot be used with a volume",
      "give a folder or an archive as the second argument, without -f",
    );
  if (file.length === 0 && (envFile.length + profile.length > 0 || partial === true))
    throw usageFailure(
      "--env-file, --profile and --partial require a Compose file",
      "specify the file with -f",
    );
  return file.length > 0;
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
