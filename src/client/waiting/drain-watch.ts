/** Why waiting until a node is drained is in vain: somebody else may end the drain, or the power go. */
import type { NodeView } from "../../model/views.ts";
import type { ReportedProblem } from "../failures.ts";

/** So long it may take until the agent that is asked has heard of the drain. */
const hearsayMs = 10_000;

export class DrainWatch {
  readonly #sinceMs: number;
  #isHeard = false;
  #going = 0;

  constructor(nowMs: number) {
    this.#sinceMs = nowMs;
  }

  /** `going`: how many replicas are to serve elsewhere. Undefined while that can come about. */
  look(node: NodeView | undefined, going: number, nowMs: number): ReportedProblem | undefined {
    const before = this.#going;
    this.#going = going;
    if (node === undefined) return undefined;
    const { name, status, condition } = node;
    if (status === "dead" && before > 0)
      return {
        code: "unreachable",
        message: `${name} is dead, and ${before === 1 ? "1 replica" : `${before} replicas`} did not serve elsewhere yet`,
        next: "muster ps -A shows what runs again, and what waits for the machine",
      };
    if (condition === "draining") this.#isHeard = true;
    const isOver = condition === undefined || condition === "cordoned";
    if (status !== "alive" || !isOver || going === 0) return undefined;
    if (!this.#isHeard && nowMs - this.#sinceMs < hearsayMs) return undefined;
    return {
      code: "changed",
      message: `${name} is not drained any more: muster node ${condition === "cordoned" ? "cordon" : "uncordon"} lets its replicas stay`,
      next: `run muster node drain ${name} again if they are to go`,
    };
  }
}
