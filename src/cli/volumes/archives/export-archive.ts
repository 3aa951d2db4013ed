/** Exports one volume of a snapshot to a local folder, or to standard output as a tar archive. */
import { accessSync, constants, readdirSync, realpathSync, renameSync, statSync } from "node:fs";
import { basename, dirname, join, resolve } from "node:path";
import { CommandFailure } from "../../../client/failures.ts";
import { snapshotKeyOf } from "../../../client/snapshots-client.ts";
import { programOutput, runProgram } from "../../../linux/run-program.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { shortList } from "../../../model/short-list.ts";
import { defaultPauseLimitMs, type DataRef, type SnapshotView } from "../../../model/storage/snapshot.ts";
import { TarFailure, unpackWithTar } from "../../archives/system-tar.ts";
import { formatSize } from "../../images/image-format.ts";
import { createStaging, inDirectory, pinDirectory } from "../../replicas/safe-path.ts";
import { withSteps } from "../../terminal/progress-line.ts";
import { printNotes, runOperation, type Invocation } from "../snapshots/progress.ts";
import { findTarget, formatTarget, type ArchiveTarget } from "./archive-target.ts";
import { CheckedArchive } from "./checked-archive.ts";
import { OperationWatch } from "./operation-watch.ts";

export interface ExportSource extends ArchiveTarget {
  /** Without this, the export takes a temporary snapshot. */
  readonly snapshot?: SnapshotView;
  /** The limit for the pause of that snapshot. */
  readonly withinMs?: number;
}

export interface Exported {
  readonly volume: string;
  readonly nodeName: string;
  readonly archiveBytes: number;
}

const namesMax = 5;

export function exportToOutput(invocation: Invocation, source: ExportSource): Promise<Exported> {
  return download(invocation, source, true, async (archive) => {
    for await (const chunk of archive) await invocation.context.console.write(chunk);
  });
}

/** Fills a missing or empty folder, which gets its files at once when they are complete and synced. Prints only notes. */
export async function exportToFolder(
  invocation: Invocation,
  from: DataRef | ExportSource,
  path: string,
): Promise<Exported> {
  const folder = checkFolder(path);
  const source = "data" in from ? from : await findTarget(invocation.client, [{ data: from }]);
  const isRoot = process.getuid?.() === 0;
  const parent = pinDirectory(`${dirname(folder)}/`);
  using staging = inDirectory(parent, () => createStaging(`.${basename(folder).slice(0, 50)}.partial-`));
  try {
    const exported = await download(invocation, source, isRoot, (archive) =>
      unpackInto(archive, staging.path, path),
    );
    // Only Linux can sync a single file system.
    await programOutput(["sync", "-f", dirname(folder)]).catch(() => programOutput(["sync"]));
    inDirectory(parent, () => renameSync(staging.name, basename(folder)));
    const note = `the files in ${path} belong to you, because only root can keep their owners; a tar archive keeps them, with - as the path`;
    await printNotes(invocation.context, invocation.flags, isRoot ? [] : [note]);
    return exported;
  } catch (error) {
    await runProgram(["chmod", "-R", "u+rwX", `${staging.path}/`]);
    await runProgram(["rm", "-rf", "--", join(dirname(folder), staging.name)]);
    throw error;
  }
}

/** Returns the absolute path of a folder that an export can fill. Throws CommandFailure otherwise. */
export function checkFolder(path: string): string {
  const refusal = (message: string, next: string) => new CommandFailure({ code: "conflict", message, next });
  const stats = statSync(path, { throwIfNoEntry: false });
  if (stats !== undefined && (!stats.isDirectory() || readdirSync(path).length > 0))
    throw refusal(`${path} exists, and is not an empty folder`, "name a new or empty folder");
  const folder = stats === undefined ? resolve(path) : realpathSync(path);
  try {
    accessSync(dirname(folder), constants.W_OK | constants.X_OK);
  } catch (error) {
    throw refusal(
      `cannot create ${path}: ${errorMessage(error)}`,
      "name a folder whose parent exists, and is writable",
    );
  }
  if (stats !== undefined && (stats.dev !== statSync(dirname(folder)).dev || folder === process.cwd()))
    throw refusal(
      `${path} is a mount point or the current folder, which an export cannot replace`,
      "name a new folder in it",
    );
  return folder;
}

async function download(
  invocation: Invocation,
  source: ExportSource,
  keepsPrivileges: boolean,
  consume: (archive: AsyncIterable<Uint8Array>) => Promise<void>,
): Promise<Exported> {
  const { client, context, flags } = invocation;
  const { data: of, volume, withinMs = defaultPauseLimitMs } = source;
  const name = `export-${crypto.randomUUID().slice(0, 8)}`;
  using watch = new OperationWatch(client);
  const ended = new AbortController();
  const checked = new CheckedArchive({ keepsPrivileges });
  let archiveBytes = 0;
  try {
    const snapshot =
      source.snapshot ??
      (await runOperation(invocation, async ({ snapshots }) => {
        const begun = await snapshots.take({ of, name, withinMs, temporary: true });
        watch.add(begun);
        return begun;
      }));
    const signal = AbortSignal.any([context.console.interrupted, ended.signal]);
    const archive = await client.snapshots.readArchive({ ...snapshotKeyOf(snapshot), volume }, signal);
    const step = `${formatTarget(source)} on ${snapshot.nodeName}: exporting`;
    await withSteps(invocation, (setStep) => {
      async function* counted(): AsyncGenerator<Uint8Array> {
        for await (const chunk of archive) {
          setStep(step, `, ${formatSize((archiveBytes += chunk.length))}`);
          yield chunk;
        }
      }
      return consume(checked.read(counted()));
    });
    const noteOn = (what: string, names: readonly string[]) =>
      names.length === 0 ? [] : `${what}: ${shortList(names, namesMax)}`;
    const privileges = "set-user-ID or set-group-ID bits, or capabilities";
    await printNotes(
      context,
      flags,
      [
        noteOn("device files are not exported", [...checked.devices]),
        noteOn(
          `these files ${keepsPrivileges ? "have" : "have lost their"} ${privileges}`,
          checked.privileged,
        ),
      ].flat(),
    );
    return { volume: formatTarget(source), nodeName: snapshot.nodeName, archiveBytes };
  } catch (error) {
    ended.abort();
    await watch.discard();
    throw error;
  }
}

export async function unpackInto(
  archive: AsyncIterable<Uint8Array>,
  directory: string,
  label: string,
): Promise<void> {
  await unpackWithTar(archive, directory, "volume").catch((error: unknown) => {
    if (!(error instanceof TarFailure)) throw error;
    throw new CommandFailure({
      code: "failed",
      message: `cannot write ${label}: ${error.message}`,
      next: "choose a folder on another disk, or write a tar archive with - as the path",
    });
  });
}
