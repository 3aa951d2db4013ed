/** `muster volume restore --in-place`: the checks before the present data is deleted, and the advice after a failure. */
import { withRepository } from "../../../addons/backup/restic/container.ts";
import { DamagedBackup, shortBackupId } from "../../../addons/backup/restic/repository.ts";
import { CommandFailure } from "../../../client/failures.ts";
import { waitForOperation } from "../../../client/waiting/snapshot-operation.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { ignoreRefusal, ProblemError } from "../../../model/problems/problem.ts";
import {
  formatData,
  isFinished,
  matchesData,
  type DataRef,
  type ImportRequest,
  type SnapshotOperation,
} from "../../../model/storage/snapshot.ts";
import { sleep } from "../../../client/sleep.ts";
import { Progress } from "../../terminal/progress-line.ts";
import { formatStage, printNotes, type Invocation } from "../snapshots/progress.ts";
import type { FoundBackup } from "./list.ts";

export const inPlacePrefix = "download-in-place-";

/** Runs every check that needs no disk space. Changes no live data. */
export async function checkInPlace(
  invocation: Invocation,
  backup: FoundBackup,
  request: ImportRequest,
  skipDamaged: boolean,
): Promise<void> {
  const { client, context, flags } = invocation;
  const { snapshots } = client.uninterrupted();
  await removeEarlierAttempts(invocation, request.of);
  // The open import keeps retention away from the backup.
  const begun = await snapshots.beginImport({ ...request, inPlace: "check" });
  try {
    const checked = await awaitImport(invocation, begun);
    // A repetition has nothing left to lose.
    if (checked.volumes?.length === 0) return;
    await readBackup(invocation, backup, checked, skipDamaged);
  } catch (error) {
    if (!context.console.interrupted.aborted) throw error;
    throw new CommandFailure({ code: "interrupted", message: "cancelled; the data is unchanged" });
  } finally {
    await snapshots.cancel(begun).catch(() => undefined);
  }
  const note = `the present data of ${formatData(begun.of)} will now be deleted, and no snapshot keeps it`;
  await printNotes(context, flags, [note]);
}

/** Proves that the data's node has restic's image, reaches the repository, and gets every file from it. */
async function readBackup(
  invocation: Invocation,
  backup: FoundBackup,
  { of, id, node, nodeName }: SnapshotOperation,
  skipDamaged: boolean,
): Promise<void> {
  const { client, context } = invocation;
  const progress = new Progress(invocation);
  const timer = setInterval(
    () => void progress.show(`${formatData(of)} on ${nodeName}: checking the backup`),
    500,
  );
  const options = { signal: context.console.interrupted, node, snapshot: { id, readOnly: false } };
  try {
    await withRepository(client, backup.access, options, async (repository) => {
      await repository.open({ mayCreate: false });
      if (!skipDamaged) await repository.readAll(backup);
    });
  } catch (error) {
    throw new CommandFailure({
      code: "failed",
      message: `${nodeName} cannot read the backup ${shortBackupId(backup)}, and nothing was changed: ${errorMessage(error)}`,
      next: "run the command again; if the backup is damaged, name an earlier one, or add --skip-damaged",
    });
  } finally {
    clearInterval(timer);
    await progress.clear();
  }
}

/** The download of a killed command keeps its disk space and the volumes. */
async function removeEarlierAttempts({ client, context }: Invocation, of: DataRef): Promise<void> {
  const isEarlier = (one: { readonly of: DataRef; readonly name?: string }): boolean =>
    matchesData(of, one.of) && one.name?.startsWith(inPlacePrefix) === true;
  const { snapshots, operations } = await client.snapshots.list({ namespace: of.namespace });
  for (const operation of operations.filter((one) => isEarlier(one) && !isFinished(one))) {
    await client.snapshots.cancel(operation);
    await waitForOperation(client, operation, { signal: context.console.interrupted }).catch(ignoreRefusal);
  }
  for (const snapshot of snapshots.filter(isEarlier)) await client.snapshots.remove(snapshot);
}

/** Resolves when the node has made its checks and deletions, and the import accepts a job. */
export async function awaitImport(
  invocation: Invocation,
  begun: SnapshotOperation,
): Promise<SnapshotOperation> {
  const { client, context } = invocation;
  const progress = new Progress(invocation);
  try {
    for (let now = begun; ; now = await client.snapshots.operation(begun)) {
      if (now.stage === "importing") return now;
      if (now.problem !== undefined) throw new ProblemError(now.problem);
      await progress.show(`${formatData(now.of)} on ${now.nodeName}: ${formatStage(now)}`);
      await sleep(100, context.console.interrupted);
      context.console.interrupted.throwIfAborted();
    }
  } finally {
    await progress.clear();
  }
}

/** Replaces the usual advice, which says that the data is unchanged. */
export function unfinishedInPlace(
  { context }: Invocation,
  backup: FoundBackup,
  of: DataRef,
  error: unknown,
): CommandFailure {
  const isInterrupted = context.console.interrupted.aborted;
  const cause = isInterrupted ? "cancelled" : errorMessage(error);
  return new CommandFailure({
    code: isInterrupted ? "interrupted" : "failed",
    message: `the restore in place of ${formatData(of)} has not finished: ${cause}`,
    next: `if the data is already deleted, its users stay stopped, as muster ps shows; to finish, run: muster volume restore ${formatData(of)} --backup ${shortBackupId(backup)} --in-place${error instanceof DamagedBackup ? " --skip-damaged, or name an earlier backup" : ""}`,
  });
}
