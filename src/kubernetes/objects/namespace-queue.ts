/** Runs one writer's changes to a namespace in order, and reconciles the namespace when they pause. */
import type { MusterClient } from "../../client/muster-client.ts";
import { errorMessage } from "../../model/error-message.ts";
import { hasCode } from "../../model/problems/problem.ts";
import type { KubernetesObject } from "../object.ts";
import { reconcile } from "./reconcile.ts";
import type { NamespaceSnapshot } from "./snapshot.ts";
import { InvalidObject } from "./stored-object.ts";

/** A reconciliation between a Service's write and its workload's write could cause two updates. */
const quietMs = 1_000;
const quietDuringReleaseMs = 5_000;
/** A steady stream of writes delays a reconciliation by at most this long. */
const delayMsMax = 30_000;
const retryMs = 5_000;
const claimRetryMs = 15_000;

export class NamespaceQueue {
  /** The namespace as of the last write. Dropped at each reconciliation. */
  snapshot: NamespaceSnapshot | undefined;
  /** The workloads that were written since the last reconciliation. */
  readonly writtenWorkloads = new Set<string>();
  /** See `ChangeContext`. */
  readonly createdWorkloads = new Map<string, KubernetesObject>();
  /** Whether Helm is in the middle of an installation or upgrade. */
  isReleasePending = false;
  /** The reasons why the last reconciliation could not delete some claims. */
  claimObstacles: readonly string[] = [];
  readonly #namespace: string;
  readonly #reconcile: () => Promise<readonly string[]>;
  readonly #log: (line: string) => void;
  #last: Promise<unknown> = Promise.resolve();
  #timer: Timer | undefined;
  #dirtySinceMs: number | undefined;
  /** Whether a write has happened since the last successful reconciliation. */
  #hasWrites = false;
  /** The number of tasks and reconciliations that are queued or running. */
  #active = 0;
  #isClosed = false;

  constructor(client: MusterClient, namespace: string, log: (line: string) => void) {
    this.#namespace = namespace;
    this.#reconcile = () =>
      reconcile(client, namespace, [], {
        isReleasePending: this.isReleasePending,
        createdWorkloads: this.createdWorkloads,
        // A repeated wait for a pod that does not stop would block the namespace's writes.
        waitsForPods: this.claimObstacles.length === 0,
      });
    this.#log = (reason) => log(`cannot update the deployments in ${namespace}: ${reason}`);
  }

  /** Whether the queue has nothing left to do, so that a new queue can replace it. */
  get isIdle(): boolean {
    return this.#active === 0 && this.#dirtySinceMs === undefined;
  }

  run<Result>(task: () => Promise<Result>): Promise<Result> {
    return this.#enqueue(async () => {
      if (performance.now() - (this.#dirtySinceMs ?? Infinity) > delayMsMax) await this.#flush();
      clearTimeout(this.#timer);
      return task().finally(() => this.#schedule(this.isReleasePending ? quietDuringReleaseMs : quietMs));
    });
  }

  /** Asks for a reconciliation. Call this from a task, before a write whose outcome may stay unknown. */
  markDirty(): void {
    this.#hasWrites = true;
    this.requestRepair();
  }

  /** Asks for a reconciliation whose failure is only logged. */
  requestRepair(): void {
    this.#dirtySinceMs ??= performance.now();
  }

  flush(): Promise<void> {
    return this.run(() => this.#flush());
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.flush();
    if (this.#hasWrites) throw new Error(`the deployments in ${this.#namespace} may lack the latest changes`);
  }

  /** Reconciles from within a task, and returns whether a reconciliation was pending. */
  async reconcilePending(): Promise<boolean> {
    const isPending = this.#dirtySinceMs !== undefined;
    await this.#flush();
    return isPending;
  }

  #enqueue<Result>(work: () => Promise<Result>): Promise<Result> {
    this.#active += 1;
    const result = this.#last.then(work).finally(() => (this.#active -= 1));
    this.#last = result.catch(() => {});
    return result;
  }

  #schedule(delayMs: number): void {
    clearTimeout(this.#timer);
    if (this.#isClosed) return;
    this.#timer = setTimeout(() => void this.#enqueue(() => this.#flush()), delayMs);
  }

  async #flush(): Promise<void> {
    this.snapshot = undefined;
    this.writtenWorkloads.clear();
    if (this.#dirtySinceMs === undefined) return;
    this.#dirtySinceMs = undefined;
    try {
      this.claimObstacles = await this.#reconcile();
      this.#hasWrites = false;
      if (this.claimObstacles.length === 0) return;
      this.requestRepair();
      this.#schedule(claimRetryMs);
    } catch (error) {
      const isDenied = hasCode(error, "unauthorized", "forbidden");
      if (isDenied && !this.#hasWrites) return;
      this.#log(errorMessage(error));
      if (isDenied || error instanceof InvalidObject || hasCode(error, "invalid-spec", "unsupported")) return;
      this.requestRepair();
      this.#schedule(retryMs);
    }
  }
}
