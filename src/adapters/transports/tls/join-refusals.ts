/**
 * Rate-limited logging of refused joins, so that a client that can reach the port cannot fill the disk. The
 * first refusal is logged immediately. Further refusals within a minute are logged as one line with the last
 * error and a count.
 */
import type { Logger } from "../../../ports/logger.ts";

const pauseMs = 60_000;

export class JoinRefusals {
  readonly #logger: Pick<Logger, "warn">;
  #loggedAtMs = Number.NEGATIVE_INFINITY;
  #unlogged = 0;
  #last: { readonly from: string; readonly error: string } | undefined;

  constructor(logger: Pick<Logger, "warn">) {
    this.#logger = logger;
  }

  add(from: string, error: string, nowMs: number): void {
    this.#unlogged += 1;
    this.#last = { from, error };
    this.sweep(nowMs);
  }

  /**
   * Logs any pending refusals. Call this periodically, so that the last ones are logged even if no more
   * arrive.
   */
  sweep(nowMs: number): void {
    if (this.#unlogged === 0 || nowMs - this.#loggedAtMs < pauseMs) return;
    this.#logger.warn("this node refused a machine's request to join the fleet", {
      ...this.#last,
      refusedSince: this.#unlogged,
    });
    this.#unlogged = 0;
    this.#loggedAtMs = nowMs;
  }
}
