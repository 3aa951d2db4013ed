/** User requests whose log entry is being replicated. Several callers may wait for the same request ID. */
import type { WriteReceipt } from "../../../core/cohort/state.ts";
import type { Outcome } from "../../../model/outcome.ts";
import type { Problem } from "../../../model/problems/problem.ts";

type WriteResult = Outcome<WriteReceipt, Problem>;

export class WaitingRequests {
  readonly #waiting = new Map<string, ((result: WriteResult) => void)[]>();

  async waitFor(requestId: string): Promise<WriteResult> {
    return new Promise((resolve) => {
      const others = this.#waiting.get(requestId);
      if (others === undefined) this.#waiting.set(requestId, [resolve]);
      else others.push(resolve);
    });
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
