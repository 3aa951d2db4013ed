/** Detects that a drain will never finish, because another user cancelled it or the node died. */
import type { NodeView } from "../../model/views.ts";
import type { ReportedProblem } from "../failures.ts";

/** Maximum time for the queried agent to learn of the drain by gossip. */
const gossipDelayMs = 10_000;

export class DrainWatch {
  readonly #sinceMs: number;
  #hasReceived = false;
  #going = 0;

  constructor(nowMs: number) {
    this.#sinceMs = nowMs;
  }

  /**
   * Returns why the drain cannot finish, or undefined while it still can. `going` is the number of replicas
   * that have yet to move.
   */
  check(node: NodeView | undefined, going: number, nowMs: number): ReportedProblem | undefined {
    const before = this.#going;
    this.#going = going;
    if (node === undefined) return undefined;
    const { name, status, condition } = node;
    if (status === "dead" && before > 0)
      return {
        code: "unreachable",
        message: `the node ${name} went down during the drain, and ${before === 1 ? "1 replica" : `${before} replicas`} had not moved yet`,
        next: "muster ps -A shows which replicas were rescheduled, and which wait for the node",
      };
    if (condition === "draining") this.#hasReceived = true;
    const isOver = condition === undefined || condition === "cordoned";
    if (status !== "alive" || !isOver || going === 0) return undefined;
    if (!this.#hasReceived && nowMs - this.#sinceMs < gossipDelayMs) return undefined;
    return {
      code: "changed",
      message: `the drain of the node ${name} was cancelled by muster node ${condition === "cordoned" ? "cordon" : "uncordon"}, so its remaining replicas stay`,
      next: `run muster node drain ${name} again to move the remaining replicas`,
    };
  }
}
