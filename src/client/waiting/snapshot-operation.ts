/** Waits for the result of a snapshot, a restore or an import, and explains an operation that ends without one. */
import { formatAge } from "../../format/duration.ts";
import { hasCode, ProblemError } from "../../model/problems/problem.ts";
import { formatData, isFinished, type SnapshotOperation } from "../../model/storage/snapshot.ts";
import { AgentUnreachable, CommandFailure } from "../failures.ts";
import { sleep } from "../sleep.ts";
import type { SnapshotsClient } from "../snapshots-client.ts";

type Snapshots = Pick<SnapshotsClient, "operation" | "cancel" | "list">;

export interface OperationWatch {
  /** Cancels the operation. */
  readonly signal: AbortSignal;
  /** Cancels an operation that makes no progress for this long. Defaults to an hour. */
  readonly timeoutMs?: number;
  /** The timeout does not run while containers stop. The node limits that stage to their grace period. */
  readonly excludesStops?: boolean;
  /** Called after each poll. Without a response, `operation` is the last known state. */
  readonly onPoll?: (operation: SnapshotOperation, isResponding: boolean) => Promise<void> | void;
}

const timeoutMsDefault = 3_600_000;
const unresponsiveMaxMs = 60_000;
const cancellationMaxMs = 10_000;
const firstPauseMs = 20;
const pauseMaxMs = 250;

/**
 * Resolves with the operation once it is done, even if a cancellation came too late. Rejects with ProblemError if
 * the operation fails, and with CommandFailure if it is cancelled or its result is unknown.
 */
export async function waitForOperation(
  client: { uninterrupted(): { readonly snapshots: Snapshots } },
  begun: SnapshotOperation,
  { signal, timeoutMs = timeoutMsDefault, excludesStops = false, onPoll }: OperationWatch,
): Promise<SnapshotOperation> {
  const { snapshots } = client.uninterrupted();
  let operation = begun;
  let respondedAt = performance.now();
  let progressedAt = respondedAt;
  for (let pauseMs = firstPauseMs; !isFinished(operation); pauseMs = Math.min(pauseMaxMs, 1.5 * pauseMs)) {
    await sleep(pauseMs, signal);
    if (signal.aborted) return cancel(snapshots, operation, "interrupted", timeoutMs);
    const seen = await read(snapshots, operation).catch(ignoreOutage);
    const now = performance.now();
    if (seen !== undefined) {
      const isStopping = excludesStops && seen.stage === "stopping";
      if (isStopping || seen.stage !== operation.stage || seen.copiedBytes !== operation.copiedBytes)
        progressedAt = now;
      [operation, respondedAt] = [seen, now];
      if (now - progressedAt > timeoutMs) return cancel(snapshots, operation, "timeout", timeoutMs);
    } else if (now - respondedAt > Math.min(timeoutMs, unresponsiveMaxMs))
      throw new CommandFailure({
        code: "timeout",
        message: `the result of ${subjectOf(operation)} is unknown: no response from ${operation.nodeName} for ${formatAge(now - respondedAt)}, and it may still finish`,
        next: howToCheck(operation),
        isOutcomeUnknown: true,
      });
    await onPoll?.(operation, seen !== undefined);
  }
  if (operation.stage === "done") return operation;
  throw new ProblemError(
    operation.problem ?? { code: "internal", message: `${subjectOf(operation)} failed` },
  );
}

/** Returns the operation's state. An agent that has restarted knows only the snapshot that resulted. */
async function read(snapshots: Snapshots, last: SnapshotOperation): Promise<SnapshotOperation | undefined> {
  try {
    return await snapshots.operation(last);
  } catch (error) {
    if (!hasCode(error, "not-found")) throw error;
  }
  const listed = await snapshots.list({ namespace: last.namespace, node: last.node });
  if (listed.unreachable.length > 0) return undefined;
  const restart = `the agent on ${last.nodeName} restarted during ${subjectOf(last)}`;
  if (listed.snapshots.some(({ id }) => id === last.id))
    return { ...last, stage: "done", notes: [...(last.notes ?? []), `${restart}, which still succeeded`] };
  throw new CommandFailure({
    code: "failed",
    message: restart,
    next:
      last.kind === "restore"
        ? howToCheck(last)
        : "no snapshot was made, and the data is unchanged; try again",
  });
}

/** A `catch` handler for a poll. Both the operation's node and the queried agent may restart. */
function ignoreOutage(error: unknown): undefined {
  if (error instanceof AgentUnreachable) return;
  if (!(error instanceof ProblemError) || hasCode(error, "forbidden", "unauthorized")) throw error;
}

async function cancel(
  snapshots: Snapshots,
  last: SnapshotOperation,
  code: "interrupted" | "timeout",
  timeoutMs: number,
): Promise<SnapshotOperation> {
  const deadline = performance.now() + Math.min(timeoutMs, cancellationMaxMs);
  let operation = (await snapshots.cancel(last).catch(ignoreOutage)) ?? last;
  while (!isFinished(operation) && performance.now() < deadline) {
    await sleep(pauseMaxMs);
    operation = (await read(snapshots, operation).catch(ignoreOutage)) ?? operation;
  }
  if (operation.stage === "done")
    return {
      ...operation,
      notes: [...(operation.notes ?? []), `it was too late to cancel ${subjectOf(last)}`],
    };
  const subject =
    code === "timeout"
      ? `${subjectOf(last)} made no progress for ${formatAge(timeoutMs)} (${last.stage} on ${last.nodeName}), and`
      : subjectOf(last);
  if (operation.stage !== "failed")
    throw new CommandFailure({
      code,
      message: `${subject} may still finish: ${last.nodeName} has not confirmed the cancellation`,
      next: howToCheck(operation),
      isOutcomeUnknown: true,
    });
  // The operation may have failed for its own reason, after it had changed the data.
  if (operation.problem !== undefined && operation.isCancelled !== true)
    throw new ProblemError(operation.problem);
  const check = last.stage === "waiting" ? "let the active run end" : `check the disk of ${last.nodeName}`;
  throw new CommandFailure({
    code,
    message: `${subject} was cancelled; the data is unchanged`,
    ...(code === "timeout" && { next: `${check}, or allow a longer timeout` }),
  });
}

function subjectOf({ kind, of }: SnapshotOperation): string {
  return `the ${kind} of ${formatData(of)}`;
}

function howToCheck({ kind, name, namespace, nodeName }: SnapshotOperation): string {
  const list = `muster volume ls --snapshots -n ${namespace}`;
  if (kind !== "restore")
    return `the data is unchanged; ${list} shows whether the snapshot ${name} exists on ${nodeName}`;
  return name === undefined
    ? `muster volume ls -n ${namespace} shows whether the new volumes exist on ${nodeName}; if they do not, run the command again`
    : `the data is either all old or all new: it is new if ${list} shows ${name} once the deployments run again; otherwise run the command again`;
}
