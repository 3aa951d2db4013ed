/** Data whose disk lacks room for a snapshot: the early warning, and the upload of the live files. */
import type { ProgramProblem } from "../../client/problem-reporter.ts";
import type { DataBackupStatus } from "../../client/queries/backup-status.ts";
import { sleep } from "../../client/sleep.ts";
import { snapshotKeyOf } from "../../client/snapshots-client.ts";
import { waitForOperation } from "../../client/waiting/snapshot-operation.ts";
import { addBackupCommand } from "../../format/backup-advice.ts";
import { formatBytes } from "../../format/bytes.ts";
import { errorMessage } from "../../model/error-message.ts";
import { hasCode, ignoreRefusal, ProblemError } from "../../model/problems/problem.ts";
import {
  formatData,
  isFinished,
  type DataRef,
  type SnapshotOperation,
  type SnapshotsView,
  type SnapshotView,
} from "../../model/storage/snapshot.ts";
import type { Instance, RunContext } from "../addon.ts";

/** The source of one backup. */
export interface Source extends SnapshotView {
  /** The source is no snapshot, but an operation through which a job reads the live files. */
  readonly isLive?: true;
  /** The space that the node has for this snapshot, if the data will soon outgrow it. */
  readonly lowRoomBytes?: number;
}

/** The warning begins when this much growth would leave no room. Growth takes space twice: as data and as its copy. */
const growthShare = 0.2;

/** `listed` is the snapshot's node. The other temporary snapshots count as room, because a round can do without them. */
export function lowRoomOf(taken: SnapshotView, listed: SnapshotsView): Pick<Source, "lowRoomBytes"> {
  if (listed.roomBytes === undefined) return {};
  const temporary = [...listed.snapshots, ...listed.operations.filter((one) => !isFinished(one))].filter(
    ({ id, name = "" }) => id === taken.id || name.startsWith("upload-"),
  );
  const sizes = new Map(temporary.map(({ id, bytes = 0 }) => [id, bytes]));
  const lowRoomBytes = sizes.values().reduce((sum, bytes) => sum + bytes, listed.roomBytes);
  return lowRoomBytes < taken.bytes * (1 + 2 * growthShare) ? { lowRoomBytes } : {};
}

export function roomProblems(
  self: Instance,
  { of, last }: DataBackupStatus,
  hasRepository: boolean,
): ProgramProblem[] {
  if (last?.lowRoomBytes === undefined) return [];
  const other = hasRepository
    ? `let the add-on upload a plain volume without a snapshot: ${addBackupCommand(self, ["live-upload=true"])}`
    : "lower keep=";
  return [
    {
      id: `room ${formatData(of)}`,
      message: `${formatData(of)} will soon be too large for a backup: its snapshot needs ${formatBytes(last.bytes)}, and its node has ${formatBytes(Math.max(0, last.lowRoomBytes))} for it`,
      next: `enlarge the disk, use a file system with reflinks, or ${other}`,
    },
  ];
}

export interface LiveUploads {
  /** Returns the live files of data whose snapshot has failed with `error`, or rethrows the error with advice. */
  insteadOfSnapshot(of: DataRef, error: unknown): Promise<Source>;
  /** Rejects unless the node has kept the volumes in place since the start. */
  confirm(source: Source): Promise<void>;
  end(source: Source): Promise<void>;
  /** Ends the operations of an earlier controller, which keep their volumes busy. */
  endLeftovers(): Promise<void>;
}

export function liveUploads({
  client,
  self,
  values,
  signal,
}: Pick<RunContext, "client" | "self" | "values" | "signal">): LiveUploads {
  async function begin(of: DataRef): Promise<Source> {
    let operation = await client.snapshots.take({ of, name: self.name, live: true });
    for (; operation.stage === "preparing" && !signal.aborted; await sleep(100, signal))
      operation = await client.snapshots.operation(operation);
    if (operation.problem !== undefined) throw new ProblemError(operation.problem);
    signal.throwIfAborted();
    const { id, node, nodeName, bytes = 0, volumes = [], identities = {} } = operation;
    const content = { atMs: Date.now(), bytes, volumes, identities };
    return { id, node, nodeName, of: operation.of, name: self.name, ...content, isLive: true };
  }
  /** Waits for the end, so that the volumes are free when the backup is reported. */
  async function end(key: SnapshotView | SnapshotOperation): Promise<void> {
    const operation = await client.uninterrupted().snapshots.cancel(snapshotKeyOf(key));
    await waitForOperation(client, operation, { signal, timeoutMs: 10_000 }).catch(() => undefined);
  }
  return {
    async insteadOfSnapshot(of, error) {
      if (!(error instanceof ProblemError && error.problem.lacksRoom === true)) throw error;
      if (values["live-upload"] !== "true")
        throw new Error(
          `${error.message}; enlarge the disk, or upload a plain volume without a snapshot: ${addBackupCommand(self, ["live-upload=true"])}`,
        );
      return begin(of).catch((refusal: unknown) => {
        throw hasCode(refusal, "unsupported")
          ? new Error(`${error.message}; ${errorMessage(refusal)}`)
          : refusal;
      });
    },
    async confirm(source) {
      const { stage, problem } = await client.snapshots.operation(snapshotKeyOf(source));
      if (stage !== "uploading") throw new Error(problem?.message ?? "the upload was ended early");
    },
    end,
    async endLeftovers() {
      for (const one of (await client.snapshots.list({ namespace: self.namespace })).operations)
        if (one.kind === "upload" && one.name === self.name && !isFinished(one))
          await end(one).catch(ignoreRefusal);
    },
  };
}
