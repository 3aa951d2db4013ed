/** The operator who follows the advice of `ps` for a single writer or an attempt whose machine is gone for good. */
import { isOpenAttempt } from "../../src/core/cohort/leader/awaited-nodes.ts";
import type { CohortState } from "../../src/core/cohort/state.ts";
import type { World } from "../world/world.ts";

export class ConfirmingOperator {
  readonly #world: World;
  #isConfirming = false;

  constructor(world: World) {
    this.#world = world;
  }

  /** Call only after the faults have ended, when every silent machine is off. */
  confirmIfAdvised(): void {
    const gone = new Set(this.#world.nodes.filter(({ isGone }) => isGone).map(({ id }) => id));
    if (this.#isConfirming || gone.size === 0) return;
    const isWaiting = (state: CohortState): boolean =>
      state.unplaced.key.includes("writer:") ||
      state.promises.values().some((one) => gone.has(one.node) && isOpenAttempt(state, one));
    const agent = this.#world.live.find((node) =>
      node.agent
        ?.cohorts()
        .some(({ isLeader, state }) => isLeader && state !== undefined && isWaiting(state)),
    )?.agent;
    if (agent === undefined) return;
    this.#isConfirming = true;
    void agent.fleet.confirmOff().finally(() => (this.#isConfirming = false));
  }
}
