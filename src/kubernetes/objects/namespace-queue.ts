/** Runs one writer's changes to a namespace in order, and reconciles the namespace when they pause. */
import type { MusterClient } from "../../client/muster-client.ts";
import { errorMessage } from "../../model/error-message.ts";
import { reconcile } from "./reconcile.ts";
import { hasCode, type NamespaceSnapshot } from "./snapshot.ts";
import { InvalidObject } from "./stored-object.ts";

/** A reconciliation between a ConfigMap's write and its workload's write would cause two updates. */
const quietMs = 1_000;
const quietDuringReleaseMs = 5_000;
/** A steady stream of writes delays a reconciliation by at most this long. */
const delayMsMax = 30_000;
const retryMs = 5_000;

export class NamespaceQueue {
  /** The namespace as of the last write. Dropped at each reconciliation. */
  snapshot: NamespaceSnapshot | undefined;
  /** Whether Helm is in the middle of an installation or upgrade. */
  isReleasePending = false;
  readonly #reconcile: () => Promise<void>;
  readonly #log: (line: string) => void;
  #last: Promise<unknown> = Promise.resolve();
  #timer: Timer | undefined;
  #dirtySinceMs: number | undefined;
  #isClosed = false;

  constructor(client: MusterClient, namespace: string, log: (line: string) => void) {
    this.#reconcile = () => reconcile(client, namespace);
    this.#log = (reason) => log(`cannot update the deployments in ${namespace}: ${reason}`);
  }

  run<Result>(task: () => Promise<Result>): Promise<Result> {
    const result = this.#last.then(async () => {
      if (performance.now() - (this.#dirtySinceMs ?? Infinity) > delayMsMax) await this.#flush();
      clearTimeout(this.#timer);
      return task().finally(() => this.#schedule(this.isReleasePending ? quietDuringReleaseMs : quietMs));
    });
    this.#last = result.catch(() => {});
    return result;
  }

  /** Asks for a reconciliation. Call this from a task, before a write whose outcome may stay unknown. */
  markDirty(): void {
    this.#dirtySinceMs ??= performance.now();
  }

  flush(): Promise<void> {
    return this.run(() => this.#flush());
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.flush();
  }

  #schedule(delayMs: number): void {
    clearTimeout(this.#timer);
    if (this.#isClosed) return;
    this.#timer = setTimeout(() => (this.#last = this.#last.then(() => this.#flush())), delayMs);
  }

  async #flush(): Promise<void> {
    this.snapshot = undefined;
    if (this.#dirtySinceMs === undefined) return;
    this.#dirtySinceMs = undefined;
    try {
      await this.#reconcile();
    } catch (error) {
      if (hasCode(error, "unauthorized", "forbidden")) return;
      this.#log(errorMessage(error));
      if (error instanceof InvalidObject || hasCode(error, "invalid-spec", "unsupported")) return;
      this.markDirty();
      this.#schedule(retryMs);
    }
  }
}
