/** A poller that runs periodically while it is enabled, and can be triggered early. */
import { pause, type Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import { Notifier } from "./notifier.ts";

export interface PollerOptions {
  readonly poll: (signal: AbortSignal) => Promise<void> | void;
  /** Interval between the starts of two polls. */
  readonly intervalMs: number;
  /** Minimum pause after a poll, even if another is triggered. */
  readonly minPauseMs: number;
}

export class Poller {
  readonly #ports: { readonly clock: Clock; readonly logger: Logger };
  readonly #options: PollerOptions;
  #running: { readonly abort: AbortController; readonly notifier: Notifier; hasReason: boolean } | undefined;

  constructor(ports: { readonly clock: Clock; readonly logger: Logger }, options: PollerOptions) {
    this.#ports = ports;
    this.#options = options;
  }

  get isEnabled(): boolean {
    return this.#running !== undefined;
  }

  setEnabled(isEnabled: boolean): void {
    if (isEnabled && this.#running === undefined) void this.#run();
    if (isEnabled) return;
    this.#running?.abort.abort();
    this.#running = undefined;
  }

  trigger(): void {
    if (this.#running === undefined) return;
    this.#running.hasReason = true;
    this.#running.notifier.notify();
  }

  async #run(): Promise<void> {
    const { clock, logger } = this.#ports;
    const abort = new AbortController();
    const { signal } = abort;
    const running = (this.#running = { abort, notifier: new Notifier(signal), hasReason: false });
    const isTriggered = (): boolean => running.hasReason;
    while (!signal.aborted) {
      const nextAt = clock.now() + this.#options.intervalMs;
      running.hasReason = false;
      try {
        await this.#options.poll(signal);
      } catch (error) {
        logger.debug("watch poll failed", { error: String(error) });
      }
      await pause(clock, this.#options.minPauseMs, signal);
      if (isTriggered()) continue;
      const cancel = clock.at(nextAt, () => running.notifier.notify());
      await running.notifier.wait();
      cancel();
    }
  }
}
