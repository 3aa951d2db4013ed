/** Sends the heartbeats by which a lock holder shows its agent that it is not frozen. */
import { lockConfirmMs } from "../../model/storage/lock.ts";
import { sleep } from "../sleep.ts";

/** Without renewals, as during an election, the holder confirms at this interval. */
const idleMs = lockConfirmMs / 2;
const retryMs = 250;

export class Confirmer {
  readonly #send: (timeout: AbortSignal) => Promise<unknown>;
  #woken = new AbortController();

  constructor(send: (timeout: AbortSignal) => Promise<unknown>) {
    this.#send = send;
  }

  /** Confirms immediately. Called for each renewal, so that the agent's clock sets the pace. */
  wake(): void {
    this.#woken.abort();
  }

  /**
   * Runs until the signal aborts. A failure needs no handling, because the lease expires without
   * confirmations.
   */
  async run(signal: AbortSignal): Promise<void> {
    const wake = (): void => this.wake();
    signal.addEventListener("abort", wake, { once: true });
    // The first lease needs no confirmation.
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
