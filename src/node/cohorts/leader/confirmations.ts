/**
 * Leadership confirmation (Raft ReadIndex). A leader checks with a quorum that it still leads before it
 * serves a read from local state without a log entry.
 */
import type { Clock } from "../../../ports/clock.ts";

const prefix = "confirm ";
/** No caller waits longer for one node, and a leader without a quorum steps down within this time. */
export const confirmationMaxMs = 2_000;

export class Confirmations {
  readonly #clock: Clock;
  readonly #confirm: (context: string) => void;
  readonly #pending = new Map<string, (isLeading: boolean) => void>();
  #next = 1;

  /** `confirm` starts a ReadIndex request. The result arrives through `onReadIndex` with the same context. */
  constructor(clock: Clock, confirm: (context: string) => void) {
    this.#clock = clock;
    this.#confirm = confirm;
  }

  get isWaiting(): boolean {
    return this.#pending.size > 0;
  }

  /** Resolves to true if this member was the leader at some moment after the call. */
  async confirmLeadership(timeoutMs = confirmationMaxMs): Promise<boolean> {
    const context = `${prefix}${this.#next++}`;
    const { promise, resolve } = Promise.withResolvers<boolean>();
    const cancel = this.#clock.at(this.#clock.now() + timeoutMs, () => resolve(false));
    this.#pending.set(context, resolve);
    this.#confirm(context);
    return promise.finally(() => {
      cancel();
      this.#pending.delete(context);
    });
  }

  /** Handles a ReadIndex result. Returns false if the request did not come from this class. */
  onReadIndex({
    kind,
    context,
  }: {
    readonly kind: "read-ready" | "read-dropped";
    readonly context: string;
  }): boolean {
    this.#pending.get(context)?.(kind === "read-ready");
    return context.startsWith(prefix);
  }
}
