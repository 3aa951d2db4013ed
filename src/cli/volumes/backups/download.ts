/** Downloads a backup into a temporary snapshot, from which a restore or a clone takes its data. */
import { withRepository } from "../../../addons/backup/restic/container.ts";
import {
  DamagedBackup,
  shortBackupId,
  type RestoreOptions,
} from "../../../addons/backup/restic/repository.ts";
import { earlierBackups } from "../../../addons/backup/restore-plan.ts";
import { CommandFailure } from "../../../client/failures.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import {
  formatData,
  type DataRef,
  type ImportRequest,
  type RestoreRequest,
} from "../../../model/storage/snapshot.ts";
import { Progress } from "../../terminal/progress-line.ts";
import { formatCopied, printNotes, runOperation, type Invocation } from "../snapshots/progress.ts";
import { awaitImport, checkInPlace, inPlacePrefix, unfinishedInPlace } from "./in-place.ts";
import { formatTaken, type FoundBackup, type FoundCatalog } from "./list.ts";

export interface DownloadOptions extends RestoreOptions {
  /** Has the alternatives to a damaged backup. */
  readonly catalog: FoundCatalog;
  /** Further fields of the import. */
  readonly importing?: Pick<ImportRequest, "node" | "perReplica" | "forEditors">;
  /** Deletes the present data before the download. Until `isRestored`, a failure may leave the users stopped. */
  readonly inPlace?: { readonly isRestored: () => boolean };
}

const alternativesMax = 5;

/**
 * Downloads the backup into a snapshot, which exists only until `restore` has ended. The volumes get the backup's
 * `identities`. `restore` also receives the damaged files that the snapshot lacks.
 */
export async function withDownload<T>(
  invocation: Invocation,
  backup: FoundBackup,
  data: DataRef,
  { catalog, inPlace, importing, ...restoreOptions }: DownloadOptions,
  restore: (request: RestoreRequest, damagedFiles: readonly string[]) => Promise<T>,
): Promise<T> {
  const { client, context, flags } = invocation;
  const { snapshots } = client.uninterrupted();
  const { atMs, bytes, volumes, identities = {} } = backup;
  const of = data.name === undefined ? data : { replica: 0, ...data };
  const name = `${inPlace ? inPlacePrefix : "download-"}${crypto.randomUUID().slice(0, 8)}`;
  const request = {
    of,
    name,
    atMs,
    bytes,
    volumes,
    ...importing,
    ...(inPlace && { inPlace: "discard" as const }),
  };
  if (inPlace) await checkInPlace(invocation, backup, request, restoreOptions.skipDamaged === true);
  const begun = await snapshots.beginImport({ ...request, identities });
  const progress = new Progress(invocation);
  const step = `${begun.nodeName}: downloading the backup of ${formatData(backup.of)}`;
  // The node ends an import that fills its disk, but cannot stop restic.
  const ended = new AbortController();
  let latest = begun;
  const problemOf = async () => (latest = await snapshots.operation(begun).catch(() => latest)).problem;
  const timer = setInterval(() => {
    if (latest.stage === "importing") void progress.show(step, formatCopied(latest));
    void problemOf().then((problem) => problem && ended.abort());
  }, 500);
  try {
    const options = {
      signal: AbortSignal.any([context.console.interrupted, ended.signal]),
      node: begun.node,
      snapshot: { id: begun.id, readOnly: false },
    };
    let damagedFiles: readonly string[];
    try {
      if (inPlace) await awaitImport(invocation, begun);
      damagedFiles = await withRepository(client, backup.access, options, (repository) =>
        repository.restore(backup, restoreOptions),
      );
    } catch (error) {
      if (context.console.interrupted.aborted)
        throw new CommandFailure({ code: "interrupted", message: "cancelled; the data is unchanged" });
      const problem = await problemOf();
      if (problem !== undefined) throw new ProblemError(problem);
      if (inPlace) throw error;
      if (error instanceof DamagedBackup) throw damageFailure(catalog, backup, error);
      if (error instanceof CommandFailure && error.problem.code === "not-found") throw error;
      throw new CommandFailure({
        code: "failed",
        message: `cannot download the backup of ${formatData(backup.of)}: ${errorMessage(error)}`,
        next: "the data is unchanged; run the command again",
      });
    } finally {
      clearInterval(timer);
      await progress.clear();
    }
    await runOperation(invocation, () => snapshots.finishImport(begun));
    await printNotes(
      context,
      flags,
      damagedFiles.map((file) => `${JSON.stringify(file)} is damaged, and is left out`),
    );
    // The waiting instance would show its failed mount until its next attempt.
    return await restore(
      { snapshot: begun, into: of, consume: true, ...(inPlace && { newInstance: true }) },
      damagedFiles,
    );
  } catch (error) {
    await snapshots.cancel(begun).catch(() => undefined);
    await snapshots.remove(begun).catch(() => undefined);
    throw inPlace?.isRestored() === false ? unfinishedInPlace(invocation, backup, of, error) : error;
  }
}

function damageFailure(
  { backups }: FoundCatalog,
  backup: FoundBackup,
  damage: DamagedBackup,
): CommandFailure {
  const earlier = earlierBackups(backups, backup.id)
    .slice(0, alternativesMax)
    .map((one) => `${shortBackupId(one)} of ${formatTaken(one)}`);
  const choices = [
    ...(damage.canSkip ? ["add --skip-damaged to restore all other files"] : []),
    earlier.length === 0
      ? `look for another backup with muster volume ls --backups -n ${backup.of.namespace}`
      : `try an earlier backup with --backup ID: ${earlier.join(", ")}`,
  ];
  return new CommandFailure({
    code: "failed",
    message: `cannot use ${shortBackupId(backup)} of ${formatData(backup.of)}, and nothing was changed: ${damage.message}`,
    next: choices.join(", or "),
  });
}
