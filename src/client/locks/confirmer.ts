/**
 * Confirmations: the heartbeats by which a lock holder shows its agent that the holder's process is not
 * frozen.
 */
import { lockConfirmMs } from "../../model/storage/lock.ts";
import { sleep } from "../sleep.ts";

/** Interval between confirmations when no lease renewal triggers one, as during a leader election. */
const idleMs = lockConfirmMs / 2;
const retryMs = 250;

export class Confirmer {
  readonly #send: (timeout: AbortSignal) => Promise<unknown>;
  #woken = new AbortController();

  constructor(send: (timeout: AbortSignal) => Promise<unknown>) {
    this.#send = send;
  }

  /**
   * Sends a confirmation immediately. Called on each lease renewal, so that confirmations keep pace with the
   * agent's clock.
   */
  wake(): void {
    this.#woken.abort();
  }

  /**
   * Sends confirmations until the signal aborts. A failed confirmation is retried but not reported: without
   * confirmations the lease expires, and the lock holder notices the expiry.
   */
  async run(signal: AbortSignal): Promise<void> {
    const wake = (): void => this.wake();
    signal.addEventListener("abort", wake, { once: true });
    // Ignore wake-ups from before this call, because the initial lease needs no confirmation.
    this.#woken = new AbortController();
    for (let waitMs = idleMs; !signal.aborted;) {
      await sleep(waitMs, this.#woken.signal);
      if (signal.aborted) return;
      this.#woken = new AbortController();
      waitMs = await this.#send(AbortSignal.timeout(idleMs)).then(
        () => idleMs,
        () => retryMs,
      );
    }
  }
}
