/** `muster volume restore --in-place`: the checks before the present data is deleted, and the advice after a failure. */
import { withRepository } from "../../../addons/backup/restic/container.ts";
import { shortBackupId } from "../../../addons/backup/restic/repository.ts";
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
import { formatStage, printNotes, runOperation, type Invocation } from "../snapshots/progress.ts";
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
  await removeEarlierAttempts(invocation, request.of);
  const checked = await runOperation(invocation, ({ snapshots }) =>
    snapshots.beginImport({ ...request, inPlace: "check" }),
  );
  // A repetition has nothing left to lose.
  if (checked.volumes?.length === 0) return;
  const name = formatData(checked.of);
  const progress = new Progress(invocation);
  await progress.show(`${name} on ${checked.nodeName}: checking the backup`);
  const options = { signal: context.console.interrupted, node: checked.node, isPinned: true } as const;
  try {
    await withRepository(client, backup.access, options, async (repository) => {
      await repository.open({ mayCreate: false });
      if (!skipDamaged) await repository.readAll(backup);
    });
  } catch (error) {
    if (context.console.interrupted.aborted)
      throw new CommandFailure({ code: "interrupted", message: "cancelled; the data is unchanged" });
    throw new CommandFailure({
      code: "failed",
      message: `${checked.nodeName} cannot read the backup ${shortBackupId(backup)}, and nothing was changed: ${errorMessage(error)}`,
      next: "run the command again; if the backup is damaged, name an earlier one, or add --skip-damaged",
    });
  } finally {
    await progress.clear();
  }
  await printNotes(context, flags, [`the present data of ${name} is now deleted, and no snapshot keeps it`]);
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

/** Resolves when the node has deleted the present data, and the import accepts a job. */
export async function awaitDiscard(invocation: Invocation, begun: SnapshotOperation): Promise<void> {
  const { client, context } = invocation;
  const progress = new Progress(invocation);
  try {
    for (let now = begun; now.stage !== "importing"; now = await client.snapshots.operation(begun)) {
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
  const cause = isInterrupted
    ? "cancelled"
    : errorMessage(error).replace(/; the data is unchanged|, and nothing was changed/, "");
  return new CommandFailure({
    code: isInterrupted ? "interrupted" : "failed",
    message: `the restore in place of ${formatData(of)} has not finished: ${cause}`,
    next: `if the data is already deleted, its users stay stopped, as muster ps shows; to finish, run: muster volume restore ${formatData(of)} --backup ${shortBackupId(backup)} --in-place${/damaged/.test(cause) ? " --skip-damaged, or name an earlier backup" : ""}`,
  });
}
