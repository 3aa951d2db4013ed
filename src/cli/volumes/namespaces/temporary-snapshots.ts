/** The snapshots that `muster volume clone --all` takes of its source. */
import { readMarker, unfinishedCloneName } from "../../../applying/volumes/unfinished.ts";
import { CommandFailure } from "../../../client/failures.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import { sleep } from "../../../client/sleep.ts";
import type { SnapshotsClient } from "../../../client/snapshots-client.ts";
import { waitForOperation } from "../../../client/waiting/snapshot-operation.ts";
import { poll } from "../../../client/waiting/wait.ts";
import { isQueryLimit } from "../../../model/fleet/listing.ts";
import { hasCode } from "../../../model/problems/problem.ts";
import {
  formatData,
  type DataRef,
  isFinished,
  type SnapshotOperation,
  type SnapshotView,
} from "../../../model/storage/snapshot.ts";
import { waitWithProgress } from "../../deployments/wait-with-progress.ts";
import { withSteps, type SetStep } from "../../terminal/progress-line.ts";
import { formatCopied, formatStage, type Invocation } from "../snapshots/progress.ts";
import type { Source } from "./sources.ts";

const renewalMs = 10_000;
/** An operation may end between a refusal and the listing, so a refusal is final only after this many idle listings. */
const idleListingsMax = 3;
const busyPauseMs = 200;

/** Keeps the leases of the snapshots until its disposal, which removes them. */
export class TemporarySnapshots {
  readonly #invocation: Invocation;
  readonly #snapshots: SnapshotsClient;
  readonly #begun: SnapshotOperation[] = [];
  readonly #renewal = setInterval(() => {
    for (const one of this.#begun) this.#snapshots.operation(one).catch(() => undefined);
  }, renewalMs);

  constructor(invocation: Invocation) {
    this.#invocation = invocation;
    this.#snapshots = invocation.client.uninterrupted().snapshots;
  }

  /** Takes the snapshots concurrently, so that they are close together. A failure cancels the others. */
  async take(sources: readonly Source[]): Promise<ReadonlyMap<Source, SnapshotView>> {
    const { context } = this.#invocation;
    const failed = new AbortController();
    const signal = AbortSignal.any([context.console.interrupted, failed.signal]);
    const taken = new Map<Source, SnapshotView>();
    await withSteps(this.#invocation, (setStep) =>
      Promise.all(
        sources.map((source) =>
          this.#takeOne(source.of, signal, setStep).then(
            (snapshot) => taken.set(source, snapshot),
            (error: unknown) => failed.abort(error),
          ),
        ),
      ),
    );
    failed.signal.throwIfAborted();
    return taken;
  }

  async #takeOne(of: DataRef, signal: AbortSignal, setStep: SetStep): Promise<SnapshotView> {
    const { client, flags } = this.#invocation;
    const wait = { signal, timeoutMs: flags.timeout };
    const name = `clone-${crypto.randomUUID().slice(0, 8)}`;
    const begun = await whenIdle(client, of.namespace, wait, () => {
      setStep(`${formatData(of)}: waiting for its snapshot`);
      return this.#snapshots.take({ of, name, temporary: true });
    });
    this.#begun.push(begun);
    const onPoll = (one: SnapshotOperation): void =>
      setStep(`${formatData(of)}: taking a snapshot`, `, ${formatStage(one)}${formatCopied(one)}`);
    const { id, node, nodeName } = await waitForOperation(client, begun, { ...wait, onPoll });
    const { snapshots } = await this.#snapshots.list({ namespace: of.namespace, node });
    const snapshot = snapshots.find((one) => one.id === id);
    if (snapshot !== undefined) return snapshot;
    throw new CommandFailure({
      code: "failed",
      message: `${nodeName} does not list the new snapshot of ${formatData(of)}`,
      next: `check ${nodeName}, and try again`,
    });
  }

  /** Never rejects, because a node removes a snapshot whose lease has expired. */
  async [Symbol.asyncDispose](): Promise<void> {
    clearInterval(this.#renewal);
    await Promise.allSettled(this.#begun.map((one) => this.#snapshots.remove(one)));
  }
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
      if (operations.every(isFinished) && !isQueryLimit(error)) idleListings++;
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
