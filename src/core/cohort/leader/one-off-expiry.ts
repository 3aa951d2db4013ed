/**
 * Time for which a one-off run is kept without a running replica. The caller normally deletes the one-off
 * run. If the caller has died, the leader deletes the run after this time.
 */
import type { Instant } from "../../machine.ts";
import type { LeaderStep } from "./leader-step.ts";
import { workloadOf } from "../../../model/deployment/workload.ts";

export const oneOffKeptMs = 3_600_000;
const againMs = 5_000;

/**
 * Deletes a one-off run that has been idle for `oneOffKeptMs`. The time is measured on this leader's clock,
 * so a new leader starts counting from zero.
 */
export class OneOffExpiry {
  #dueAt: Instant | undefined;

  deadline(): Instant | undefined {
    return this.#dueAt;
  }

  advance({ state, now, isLost, propose }: LeaderStep): void {
    const isIdle =
      workloadOf(state.spec).kind === "one-off" &&
      state.status === "active" &&
      !state.promises.values().some(({ phase, node }) => phase === "running" && !isLost(node));
    this.#dueAt = isIdle ? (this.#dueAt ?? now + oneOffKeptMs) : undefined;
    if (this.#dueAt === undefined || now < this.#dueAt) return;
    this.#dueAt = now + againMs;
    propose({ kind: "delete", requestId: `one-off/${state.index}` });
  }
}
