/** The operator who follows the advice of `ps` for a single writer whose machine is gone for good. */
import type { World } from "../world/world.ts";

export class WriterWaits {
  readonly #world: World;
  #isConfirming = false;

  constructor(world: World) {
    this.#world = world;
  }

  /** Call only after the faults have ended, when every silent machine is off. */
  confirmIfAdvised(): void {
    if (this.#isConfirming) return;
    const agent = this.#world.live.find((node) =>
      node.agent
        ?.cohorts()
        .some(({ isLeader, state }) => isLeader && state?.unplaced.key.includes("writer:")),
    )?.agent;
    if (agent === undefined || !this.#world.nodes.some(({ isGone }) => isGone)) return;
    this.#isConfirming = true;
    void agent.fleet.confirmOff().finally(() => (this.#isConfirming = false));
  }
}
