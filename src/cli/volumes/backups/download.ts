/** Downloads a backup into a temporary snapshot, from which a restore or a clone takes its data. */
import { withRepository } from "../../../addons/backup/restic/container.ts";
import { CommandFailure } from "../../../client/failures.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import { formatData, type DataRef, type RestoreRequest } from "../../../model/storage/snapshot.ts";
import { Progress } from "../../terminal/progress-line.ts";
import { formatCopied, runOperation, type Invocation } from "../snapshots/progress.ts";
import type { FoundBackup } from "./list.ts";

/** Downloads the backup into a snapshot, which exists only until `restore` has ended. */
export async function withDownload<T>(
  invocation: Invocation,
  backup: FoundBackup,
  data: DataRef,
  restore: (request: RestoreRequest) => Promise<T>,
): Promise<T> {
  const { client, context } = invocation;
  const { snapshots } = client.uninterrupted();
  const { atMs, bytes, volumes } = backup;
  const of = data.name === undefined ? data : { replica: 0, ...data };
  const name = `download-${crypto.randomUUID().slice(0, 8)}`;
  const begun = await snapshots.beginImport({ of, name, atMs, bytes, volumes });
  const progress = new Progress(invocation);
  const step = `${formatData(of)} on ${begun.nodeName}: downloading the backup`;
  // The node ends an import that fills its disk, but cannot stop restic.
  const ended = new AbortController();
  let latest = begun;
  const problemOf = async () => (latest = await snapshots.operation(begun).catch(() => latest)).problem;
  const timer = setInterval(() => {
    void progress.show(step, formatCopied(latest));
    void problemOf().then((problem) => problem && ended.abort());
  }, 500);
  try {
    const options = {
      signal: AbortSignal.any([context.console.interrupted, ended.signal]),
      node: begun.node,
      snapshot: { id: begun.id, readOnly: false },
    };
    try {
      await withRepository(client, backup.access, options, (repository) => repository.restore(backup));
    } catch (error) {
      if (context.console.interrupted.aborted)
        throw new CommandFailure({
          code: "interrupted",
          message: `cancelled; ${formatData(of)} is unchanged`,
        });
      const problem = await problemOf();
      if (problem !== undefined) throw new ProblemError(problem);
      throw new CommandFailure({
        code: "failed",
        message: `cannot download the backup of ${formatData(of)}: ${errorMessage(error)}`,
        next: "its data is unchanged; run the command again",
      });
    } finally {
      clearInterval(timer);
      await progress.clear();
    }
    await runOperation(invocation, () => snapshots.finishImport(begun));
    return await restore({ snapshot: begun, into: of, consume: true });
  } catch (error) {
    await snapshots.cancel(begun).catch(() => undefined);
    await snapshots.remove(begun).catch(() => undefined);
    throw error;
  }
}
