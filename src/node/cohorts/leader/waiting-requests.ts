/** User requests whose log entry is being replicated. Several callers may wait for the same request ID. */
import type { WriteReceipt } from "../../../core/cohort/state.ts";
import type { Outcome } from "../../../model/outcome.ts";
import type { Problem } from "../../../model/problems/problem.ts";

type WriteResult = Outcome<WriteReceipt, Problem>;

export class WaitingRequests {
  readonly #waiting = new Map<string, ((result: WriteResult) => void)[]>();

  add(requestId: string, resolve: (result: WriteResult) => void): void {
    this.#waiting.set(requestId, [...(this.#waiting.get(requestId) ?? []), resolve]);
  }

  /** Removes one caller. The other callers with the same request ID keep waiting. */
  remove(requestId: string, resolve: (result: WriteResult) => void): void {
    const others = (this.#waiting.get(requestId) ?? []).filter((one) => one !== resolve);
    if (others.length === 0) this.#waiting.delete(requestId);
    else this.#waiting.set(requestId, others);
  }

  has(requestId: string): boolean {
    return this.#waiting.has(requestId);
  }

  resolve(requestId: string, result: WriteResult): void {
    for (const resolve of this.#waiting.get(requestId) ?? []) resolve(result);
    this.#waiting.delete(requestId);
  }

  /** Fails all waiting requests with `no-steward`. */
  fail(message: string): void {
    for (const requestId of this.#waiting.keys())
      this.resolve(requestId, { ok: false, error: { code: "no-steward", message } });
  }
}
