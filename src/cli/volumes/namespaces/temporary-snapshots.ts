/** The snapshots that `muster volume clone --all` takes of its source. Their names identify the target. */
import { readMarker, unfinishedCloneName } from "../../../applying/volumes/unfinished.ts";
import { CommandFailure } from "../../../client/failures.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import { sleep } from "../../../client/sleep.ts";
import { waitForOperation } from "../../../client/waiting/snapshot-operation.ts";
import { poll } from "../../../client/waiting/wait.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { hasCode, ignoreNotFound } from "../../../model/problems/problem.ts";
import {
  formatData,
  formatSnapshot,
  isFinished,
  type SnapshotOperation,
  type SnapshotView,
} from "../../../model/storage/snapshot.ts";
import { waitWithProgress } from "../../deployments/wait-with-progress.ts";
import { withSteps } from "../../terminal/progress-line.ts";
import { formatCopied, formatStage, type Invocation } from "../snapshots/progress.ts";
import type { Source } from "./sources.ts";

/** After this time, any clone of the source removes the snapshots of a killed command. */
const abandonedAfterMs = 24 * 3_600_000;
const namePattern = /^clone-[\da-f]{8}\.(.+)$/;
const suffixOf = (target: string): string => target.slice(-48);

/** An operation may end between a refusal and the listing, so a refusal is final only after this many idle listings. */
const idleListingsMax = 3;
const busyPauseMs = 200;

/** Takes the snapshots concurrently, so that they are close together. After a failure, no operation is left running. */
export async function takeSnapshots(
  { client, context, flags }: Invocation,
  sources: readonly Source[],
  target: string,
): Promise<ReadonlyMap<Source, SnapshotView>> {
  const name = `clone-${crypto.randomUUID().slice(0, 8)}.${suffixOf(target)}`;
  const failed = new AbortController();
  const signal = AbortSignal.any([context.console.interrupted, failed.signal]);
  const { snapshots } = client.uninterrupted();
  const taken = new Map<Source, SnapshotView>();
  await withSteps({ context, flags }, (setStep) => {
    const take = async (source: Source): Promise<void> => {
      const { of } = source;
      const wait = { signal, timeoutMs: flags.timeout };
      const begun = await whenIdle(client, of.namespace, wait, () => {
        setStep(`${formatData(of)}: waiting for its snapshot`);
        return snapshots.take({ of, name });
      });
      const onPoll = (one: SnapshotOperation): void =>
        setStep(`${formatData(of)}: taking a snapshot`, `, ${formatStage(one)}${formatCopied(one)}`);
      const { id, node, nodeName } = await waitForOperation(client, begun, { ...wait, onPoll });
      const snapshot = (await snapshots.list({ namespace: of.namespace, node })).snapshots.find(
        (one) => one.id === id,
      );
      if (snapshot === undefined)
        throw new CommandFailure({
          code: "failed",
          message: `${nodeName} does not list the new snapshot of ${formatData(of)}`,
          next: `check that no other command clones into ${target}, and try again`,
        });
      taken.set(source, snapshot);
    };
    return Promise.all(sources.map((source) => take(source).catch((error: unknown) => failed.abort(error))));
  });
  failed.signal.throwIfAborted();
  return taken;
}

/** Repeats `begin` while other operations of the namespace may be the reason for its refusal. */
export async function whenIdle<T>(
  client: MusterClient,
  namespace: string,
  { signal, timeoutMs }: { readonly signal: AbortSignal; readonly timeoutMs: number },
  begin: () => Promise<T>,
): Promise<T> {
  let [seen, progressedAt, idleListings] = ["", performance.now(), 0];
  for (;;) {
    if (signal.aborted) throw new CommandFailure({ code: "interrupted", message: "cancelled" });
    try {
      return await begin();
    } catch (error) {
      if (!hasCode(error, "conflict", "too-many-requests")) throw error;
      const { operations } = await client.snapshots.list({ namespace });
      const state = JSON.stringify(operations);
      if (state !== seen) [seen, progressedAt, idleListings] = [state, performance.now(), 0];
      if (operations.every(isFinished)) idleListings++;
      if (idleListings === idleListingsMax || performance.now() - progressedAt > timeoutMs) throw error;
    }
    await sleep(busyPauseMs, signal);
  }
}

/** Waits while another command fills the source, whose volumes are then partly old and partly new. */
export async function awaitFilled({ client, context, flags }: Invocation, source: string): Promise<void> {
  const subject = {
    name: `the namespace ${source}`,
    lacks: "is not ready",
    next: `finish the clone into ${source}: run its command again`,
  };
  await waitWithProgress(context, flags.timeout, (options) =>
    poll(subject, options, async () => ({
      done: (await readMarker(client, source, unfinishedCloneName)) === undefined || undefined,
      state: "a clone into it has not finished",
    })),
  );
}

/** Removes the snapshots for this target, and the abandoned ones. Never rejects, and returns a note for each failure. */
export async function removeSnapshots(
  client: MusterClient,
  source: string,
  target: string,
): Promise<readonly string[]> {
  const { snapshots } = client.uninterrupted();
  const notes: string[] = [];
  const next = `muster volume ls --snapshots -n ${source} lists it, and muster volume rm removes it`;
  try {
    for (const snapshot of (await snapshots.list({ namespace: source })).snapshots) {
      const [, suffix] = namePattern.exec(snapshot.name) ?? [];
      const isOwn = suffix === suffixOf(target);
      if (isOwn || (suffix !== undefined && Date.now() - snapshot.atMs > abandonedAfterMs))
        await snapshots
          .remove(snapshot)
          .catch(ignoreNotFound)
          .catch((error: unknown) => {
            if (isOwn)
              notes.push(
                `the temporary snapshot ${formatSnapshot(snapshot)} remains: ${errorMessage(error)}; ${next}`,
              );
          });
    }
  } catch (error) {
    notes.push(`a temporary snapshot may remain: ${errorMessage(error)}; ${next}`);
  }
  return notes;
}
