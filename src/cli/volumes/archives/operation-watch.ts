/** Polls the operations of an import or an export. The polls renew the leases of their temporary snapshots. */
import type { MusterClient } from "../../../client/muster-client.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import type { SnapshotOperation } from "../../../model/storage/snapshot.ts";

const pollMs = 1_000;
const pollTimeoutMs = 20_000;

export class OperationWatch implements Disposable {
  readonly #client: MusterClient;
  readonly #operations: SnapshotOperation[] = [];
  readonly #failure = new AbortController();
  readonly #timer = setInterval(
    () => void (this.#polling ??= this.poll().finally(() => (this.#polling = undefined))),
    pollMs,
  );
  #polling: Promise<void> | undefined;

  constructor(client: MusterClient) {
    this.#client = client.uninterrupted();
  }

  /** Aborts with a ProblemError when an operation has failed. */
  get failed(): AbortSignal {
    return this.#failure.signal;
  }

  add(operation: SnapshotOperation): void {
    this.#operations.push(operation);
  }

  async poll(): Promise<void> {
    const { snapshots } = this.#client.withTimeout(pollTimeoutMs);
    for (const operation of this.#operations) {
      const { problem } = await snapshots.operation(operation).catch(() => operation);
      if (problem !== undefined) this.#failure.abort(new ProblemError(problem));
    }
  }

  /** Cancels the operations, and removes their snapshots. If that fails, the nodes do both when the leases expire. */
  async discard(): Promise<void> {
    const { snapshots } = this.#client.withTimeout(pollTimeoutMs / 2);
    for (const operation of this.#operations) {
      await snapshots.cancel(operation).catch(() => {});
      await snapshots.remove(operation).catch(() => {});
    }
  }

  [Symbol.dispose](): void {
    clearInterval(this.#timer);
  }
}
