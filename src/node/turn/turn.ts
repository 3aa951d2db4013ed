/**
 * Group commit for all state machines of a node. They write to disk only through this class.
 *
 * A turn takes all queued inputs, steps the state machines, and collects their writes. The writes of all Raft
 * groups form one commit to the local database, so the node needs one fsync. Effects that follow a `persist`
 * in their state machine's list run only after that commit. Inputs that arrive during the commit wait for the
 * next turn.
 *
 * - T1: The effects of one state machine run in the order in which it returned them.
 * - T2: An effect that follows a persist does not run before that persist is durable.
 * - T3: No effect that follows a failed commit runs. The commit is retried until it succeeds or the node
 *   closes.
 */
import { assert } from "../../model/assert.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import type { Store, StoreWrite } from "../../ports/store.ts";

export interface TurnPorts {
  readonly store: Store;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Called when commits start failing, and when they succeed again. */
  readonly storeChanged?: (isFailing: boolean) => void;
}

/** The work that an effect requires: writes to make durable, or an action to run. */
export type Work =
  | {
      readonly kind: "write";
      readonly writes: readonly StoreWrite[];
      readonly done?: () => void;
    }
  | { readonly kind: "do"; readonly run: () => void };

/** Maximum number of inputs that a turn processes before it commits. The rest wait for the next turn. */
const inputsPerTurnMax = 2_048;
/** Limit on queued inputs. At the limit, drivers that check `isFull` drop messages from peers. */
const inputsWaitingMax = 65_536;
const commitRetryMs = 500;

export class Turn {
  readonly #ports: TurnPorts;
  #waiting: (() => void)[] = [];
  #isRunning = false;
  #isScheduled = false;
  #isClosing = false;
  #isClosed = false;
  #writes: StoreWrite[] = [];
  #afterCommit: (() => void)[] = [];
  /** The state machines (lanes) that have a write in this turn. Their later effects wait for the commit. */
  readonly #blockedLanes = new Set<object>();
  #idleWaiters: (() => void)[] = [];
  #failure: string | undefined;
  readonly #refusalListeners = new Set<(reason: string) => void>();

  constructor(ports: TurnPorts) {
    this.#ports = ports;
  }

  /** True while the queue is so long that messages from peers should be dropped. */
  get isFull(): boolean {
    return this.#waiting.length >= inputsWaitingMax;
  }

  /** The error of the failing commit, or undefined while commits succeed. */
  get failure(): string | undefined {
    return this.#failure;
  }

  /**
   * Returns the result of `work`, but rejects as soon as a commit fails. Otherwise the caller would block for
   * as long as the local database fails. Work that has already started may still complete later.
   */
  async unlessStoreFails<T>(work: () => Promise<T>): Promise<T> {
    const refused = Promise.withResolvers<never>();
    const refuse = (reason: string): void =>
      refused.reject(new Error(`this node's local database cannot be written: ${reason}`));
    if (this.#failure !== undefined) refuse(this.#failure);
    else this.#refusalListeners.add(refuse);
    try {
      return await (this.#failure === undefined ? Promise.race([work(), refused.promise]) : refused.promise);
    } finally {
      this.#refusalListeners.delete(refuse);
    }
  }

  /**
   * Queues an input. `step` runs in an upcoming turn and passes the state machine's effects to `runEffects`.
   */
  enqueue(step: () => void): void {
    if (this.#isClosed) return;
    this.#waiting.push(step);
    if (this.#isScheduled || this.#isRunning) return;
    this.#isScheduled = true;
    queueMicrotask(() => {
      this.#isScheduled = false;
      void this.#run();
    });
  }

  /**
   * Runs one state machine's effects in order. `lane` identifies the state machine. Must be called within a
   * turn.
   */
  runEffects(lane: object, work: Iterable<Work>): void {
    assert(this.#isRunning, "effects are carried out within a turn");
    for (const item of work) {
      if (item.kind === "write") {
        this.#writes.push(...item.writes);
        this.#blockedLanes.add(lane);
        if (item.done !== undefined) this.#afterCommit.push(item.done);
      } else if (this.#blockedLanes.has(lane)) {
        this.#afterCommit.push(item.run);
      } else {
        item.run();
      }
    }
  }

  /** Resolves when no input is queued and no turn is running. */
  async idle(): Promise<void> {
    if (!this.#isRunning && this.#waiting.length === 0) return;
    await new Promise<void>((resolve) => this.#idleWaiters.push(resolve));
  }

  /** Finishes the current turn and stops accepting inputs. Does not wait for a commit that keeps failing. */
  async close(): Promise<void> {
    this.#isClosing = true;
    await this.idle();
    this.#isClosed = true;
  }

  async #run(): Promise<void> {
    if (this.#isRunning) return;
    this.#isRunning = true;
    try {
      while (this.#waiting.length > 0) {
        this.#stepWaiting();
        if (this.#writes.length > 0 && !(await this.#commit())) {
          this.#abandon();
          break;
        }
        const after = this.#afterCommit;
        this.#afterCommit = [];
        this.#blockedLanes.clear();
        for (const run of after) run();
      }
    } finally {
      this.#isRunning = false;
    }
    const waiters = this.#idleWaiters;
    this.#idleWaiters = [];
    for (const resolve of waiters) resolve();
  }

  #stepWaiting(): void {
    let stepped = 0;
    while (this.#waiting.length > 0 && stepped < inputsPerTurnMax) {
      const batch = this.#waiting;
      this.#waiting = [];
      for (const step of batch) step();
      stepped += batch.length;
    }
  }

  /** Drops all pending inputs and effects, because they depend on state that never became durable. */
  #abandon(): void {
    this.#waiting = [];
    this.#afterCommit = [];
    this.#blockedLanes.clear();
    this.#isClosed = true;
  }

  /** Commits the turn's writes, with retries. Returns false if the commit fails while the node is closing. */
  async #commit(): Promise<boolean> {
    const writes = this.#writes;
    this.#writes = [];
    for (let attempt = 1; ; attempt++) {
      try {
        await this.#ports.store.commit(writes);
        if (this.#failure !== undefined) this.#ports.storeChanged?.(false);
        this.#failure = undefined;
        return true;
      } catch (error) {
        if (this.#failure === undefined) this.#ports.storeChanged?.(true);
        this.#failure = String(error);
        for (const listener of this.#refusalListeners) listener(this.#failure);
        if (this.#isClosing) return false;
        this.#ports.logger.error(
          "cannot commit to this node's local database; the node is stalled until a retry succeeds",
          {
            attempt,
            error: String(error),
          },
        );
        await new Promise<void>((resolve) =>
          this.#ports.clock.at(this.#ports.clock.now() + commitRetryMs, resolve),
        );
      }
    }
  }
}
