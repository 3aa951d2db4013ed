/** A poller that runs periodically while a reader needs it, and can be triggered early. */
import { pause, type Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import { Bell } from "./bell.ts";

export interface RoundPlan {
  readonly look: (signal: AbortSignal) => Promise<void> | void;
  /** Interval between the starts of two polls. */
  readonly everyMs: number;
  /** Minimum pause after a poll, even if another is triggered. */
  readonly restMs: number;
}

export class Round {
  readonly #ports: { readonly clock: Clock; readonly logger: Logger };
  readonly #plan: RoundPlan;
  #running: { readonly abort: AbortController; readonly bell: Bell; hasReason: boolean } | undefined;

  constructor(ports: { readonly clock: Clock; readonly logger: Logger }, plan: RoundPlan) {
    this.#ports = ports;
    this.#plan = plan;
  }

  wanted(isWanted: boolean): void {
    if (isWanted && this.#running === undefined) void this.#run();
    if (isWanted) return;
    this.#running?.abort.abort();
    this.#running = undefined;
  }

  soon(): void {
    if (this.#running === undefined) return;
    this.#running.hasReason = true;
    this.#running.bell.ring();
  }

  async #run(): Promise<void> {
    const { clock, logger } = this.#ports;
    const abort = new AbortController();
    const { signal } = abort;
    const running = (this.#running = { abort, bell: new Bell(signal), hasReason: false });
    const hasReason = (): boolean => running.hasReason;
    while (!signal.aborted) {
      const nextAt = clock.now() + this.#plan.everyMs;
      running.hasReason = false;
      try {
        await this.#plan.look(signal);
      } catch (error) {
        logger.debug("watch poll failed", { error: String(error) });
      }
      await pause(clock, this.#plan.restMs, signal);
      if (hasReason()) continue;
      const cancel = clock.at(nextAt, () => running.bell.ring());
      await running.bell.rung();
      cancel();
    }
  }
}
