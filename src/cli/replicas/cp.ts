import type { ContainerChoice } from "../../api/containers.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import { isStopped } from "../../model/deployment/replica-count.ts";
import { allVolumeMountsOf } from "../../model/deployment/template.ts";
import { keptVolumesOf } from "../../model/storage/volumes.ts";
import { formatTarget } from "../volumes/archives/archive-target.ts";
import { hasCode, ProblemError } from "../../model/problems/problem.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { parseName } from "../../manifest/values/fields.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import type { CliContext } from "../terminal/console.ts";
import { parseCopyEndpoint, type CopyEndpoint } from "./copy-endpoint.ts";
import { RunFailure, usageFailure } from "../terminal/failure.ts";
import { flag } from "../terminal/flags.ts";
import { streamOf, untilInterrupted } from "../../client/bounded-input.ts";
import { isReset } from "../../client/http/responses.ts";
import { packLocal, unpackLocal } from "./local-archive.ts";
import { connect, show, type Program } from "../root.ts";
import { shortList } from "../../model/short-list.ts";

type InContainer = Extract<CopyEndpoint, { kind: "container" }>;

export function registerCp(program: Program, context: CliContext): void {
  program
    .command("cp")
    .argument("<source>", "NAME[/REPLICA]:PATH, a local path, or - for an archive on standard input")
    .argument("<target>", "NAME[/REPLICA]:PATH, a local path, or - to write an archive to standard output")
    .option("-c, --container <name>", "container of the replica (default: the first)", flag(parseName))
    .action(async (source, target, options, command) => {
      const flags = command.optsWithGlobals();
      const from = parseCopyEndpoint(source, flags.namespace);
      const to = parseCopyEndpoint(target, flags.namespace);
      const client = connect(flags, context);
      const choiceOf = ({ target: { replica } }: InContainer): ContainerChoice =>
        omitUndefined({ replica, container: options.container });
      const explain = (end: InContainer, verb: "import" | "export") => async (error: unknown) =>
        failIfBroken(await withVolumeAdvice(client, end, verb, error));
      let bytes: number;
      if (from.kind === "container" && to.kind !== "container")
        bytes = await copyOut(client, { from, to, choice: choiceOf(from) }, context).catch(
          explain(from, "export"),
        );
      else if (to.kind === "container" && from.kind !== "container")
        bytes = await copyIn(client, { from, to, choice: choiceOf(to) }, context).catch(
          explain(to, "import"),
        );
      else
        throw usageFailure(
          from.kind === "container"
            ? "both source and target are in containers"
            : "neither source nor target is in a container",
          "one must be NAME/REPLICA:PATH, and the other a local path",
        );
      if (to.kind === "archive") return;
      await show(context, flags, { from: source, to: target, archiveBytes: bytes }, () => "");
    });
}

function isBroken(error: unknown): error is Error {
  return isReset(error) || hasCode(error, "unreachable");
}

/** A copy whose connection broke exits with 125, like the other streaming commands. */
function failIfBroken(error: unknown): never {
  throw isBroken(error) ? new RunFailure(error) : error;
}

/** A stopped deployment has no container, but its volumes can be imported and exported. */
async function withVolumeAdvice(
  client: MusterClient,
  { target, path }: InContainer,
  verb: "import" | "export",
  error: unknown,
): Promise<unknown> {
  if (!(error instanceof ProblemError) || !hasCode(error, "not-found", "conflict")) return error;
  const view = await client.find(target.key).catch(() => undefined);
  if (view === undefined || !isKnown(view) || !isStopped(view.spec)) return error;
  const [mount] = allVolumeMountsOf(view.spec.template)
    .filter((one) => `${path}/`.startsWith(`${one.target}/`))
    .toSorted((a, b) => b.target.length - a.target.length);
  const use = keptVolumesOf(view.spec).find(({ volume }) => volume === mount?.volume);
  if (use === undefined) return error;
  const data = formatTarget({
    data: { ...use, namespace: view.namespace, replica: use.replica ?? target.replica ?? 0 },
    volume: use.volume,
  });
  const command = `muster volume ${verb} ${data} FOLDER`;
  return new ProblemError({
    code: error.problem.code,
    message: `${deploymentName(view)} is stopped, and cp needs a container`,
    next:
      verb === "import"
        ? `to replace all files of the volume, run ${command} --replace`
        : `to copy all files of the volume, run ${command}`,
  });
}

async function copyOut(
  client: MusterClient,
  { from, to, choice }: { from: InContainer; to: CopyEndpoint; choice: ContainerChoice },
  { console }: CliContext,
): Promise<number> {
  const archive = await client.copyOut(from.target.key, choice, from.path);
  if (to.kind === "local") {
    const {
      skipped,
      setIdCleared: withoutPermissions,
      bytes,
    } = await unpackLocal(archive, to.path, {
      isContents: from.path.endsWith("/."),
    });
    const printNote = async (what: string, names: readonly string[]): Promise<void> => {
      if (names.length > 0) await console.writeError(`note: ${what}: ${listed(names)}\n`);
    };
    await printNote("devices and pipes are not copied", skipped);
    await printNote("copied without set-user-id and set-group-id", withoutPermissions);
    return bytes;
  }
  let bytes = 0;
  for await (const chunk of archive) {
    bytes += chunk.length;
    await console.write(chunk);
  }
  return bytes;
}

const namesMax = 5;

function listed(names: readonly string[]): string {
  return shortList(names, namesMax);
}

async function copyIn(
  client: MusterClient,
  { from, to, choice }: { from: CopyEndpoint; to: InContainer; choice: ContainerChoice },
  { console }: CliContext,
): Promise<number> {
  const counted = { bytes: 0 };
  const source =
    from.kind === "local"
      ? packLocal(from.path)
      : streamOf(untilInterrupted(console.input(), console.interrupted));
  const archive = source.pipeThrough(
    new TransformStream<Uint8Array, Uint8Array>({
      transform(chunk, controller) {
        counted.bytes += chunk.length;
        controller.enqueue(chunk);
      },
    }),
  );
  await client.copyIn(to.target.key, choice, { path: to.path, archive }).catch((error: unknown) => {
    if (!isBroken(error) || counted.bytes === 0) throw error;
    // The agent unpacks in place, so a file that was being replaced is now truncated.
    throw new ProblemError({
      code: "unreachable",
      message: `the copy was interrupted, so files at ${to.path} of ${deploymentName(to.target.key)} may be incomplete: ${error.message}`,
      next: "copy again; muster nodes shows which machines are up",
    });
  });
  return counted.bytes;
}
