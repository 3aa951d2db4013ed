/** Runs an operation on snapshots for a command, and shows its progress on standard error. */
import { Option } from "@commander-js/extra-typings";
import { CommandFailure } from "../../../client/failures.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import { waitForOperation } from "../../../client/waiting/snapshot-operation.ts";
import { withVolumeNames } from "../../../format/volume-names.ts";
import { sanitize } from "../../../model/sanitize.ts";
import {
  formatData,
  isFinished,
  type SnapshotOperation,
  type SnapshotStage,
} from "../../../model/storage/snapshot.ts";
import { formatSize } from "../../images/image-format.ts";
import type { CliContext } from "../../terminal/console.ts";
import { flag } from "../../terminal/flags.ts";
import { Progress } from "../../terminal/progress-line.ts";
import { parseWithin } from "../volume-move.ts";
import { snapshotArgument } from "./snapshot-argument.ts";

export interface Invocation {
  readonly client: MusterClient;
  readonly context: CliContext;
  readonly flags: { readonly json?: true; readonly timeout: number };
  /** The command prints a summary instead of each operation's notes. */
  readonly hidesNotes?: boolean;
}

export const timeoutOption = () =>
  new Option("--timeout <duration>", "how long to wait for a step that makes no progress")
    .argParser(flag(parseWithin))
    .default(10 * 60_000);

const stageTexts: Readonly<Record<string, string>> = {
  frozen: "copying the last changes while the containers are paused",
  extracting: "extracting the files",
  syncing: "syncing to disk",
  staging: "copying into the replicated volume",
  waiting: "waiting for a job or a one-off run to end",
  stopping: "stopping the containers",
  discarding: "deleting the present data",
  swapping: "swapping the data",
  saving: "saving the replaced data",
} satisfies Partial<Record<SnapshotStage, string>>;

export function formatStage({ stage }: SnapshotOperation): string {
  return stageTexts[stage] ?? stage;
}

/** Later passes copy changed files again, so the count can exceed the size. */
export function formatCopied({ copiedBytes, bytes = 0 }: SnapshotOperation): string {
  if (copiedBytes === 0) return "";
  return `, ${formatSize(copiedBytes)}${bytes < copiedBytes ? "" : ` of ${formatSize(bytes)}`}`;
}

/** Ctrl-C does not interrupt `begin`, because only its response has the ID that a cancellation needs. */
export async function runOperation(
  invocation: Invocation,
  begin: (client: MusterClient) => Promise<SnapshotOperation>,
): Promise<SnapshotOperation> {
  const { client, context, flags } = invocation;
  const signal = context.console.interrupted;
  if (signal.aborted)
    throw new CommandFailure({ code: "interrupted", message: "cancelled; nothing was changed" });
  const progress = new Progress(invocation);
  const done = await waitForOperation(client, await begin(client.uninterrupted()), {
    signal,
    timeoutMs: flags.timeout,
    excludesStops: context.hasTimeoutFlag !== true,
    async onPoll(operation, isResponding) {
      const subject = `${formatData(operation.of)} on ${operation.nodeName}`;
      if (!isResponding) await progress.show(`${subject}: no response`);
      else if (!isFinished(operation))
        await progress.show(`${subject}: ${formatStage(operation)}`, formatCopied(operation));
    },
  }).finally(() => progress.clear());
  if (invocation.hidesNotes !== true) await printNotes(context, flags, done.notes ?? []);
  return done;
}

/** Prints nothing with `--json`, because scripts then parse standard error. Skips the notes in `printed`. */
export async function printNotes(
  { console }: CliContext,
  { json, printed }: { readonly json?: true; readonly printed?: Set<string> },
  notes: readonly string[],
): Promise<void> {
  for (const note of json === true ? [] : notes.filter((one) => printed?.has(one) !== true)) {
    printed?.add(note);
    await console.writeError(`note: ${sanitize(withVolumeNames(note))}\n`);
  }
}

/** Returns the snapshot that an operation has made. A failed listing must not hide the operation's success. */
export async function resultOf(client: MusterClient, { namespace, id, of, name = id }: SnapshotOperation) {
  const { snapshots = [] } =
    (await client
      .uninterrupted()
      .snapshots.list({ namespace })
      .catch(() => undefined)) ?? {};
  const snapshot = snapshots.find((one) => one.id === id);
  return { snapshot, argument: snapshotArgument(snapshot ?? { id, of, name }, snapshots) };
}
