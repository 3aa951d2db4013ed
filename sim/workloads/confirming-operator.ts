/** The operator who confirms that a machine is off, if a single writer, an attempt or a cohort waits for that. */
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
        .some(
          ({ isLeader, state, bootstrapRefusal }) =>
            bootstrapRefusal !== undefined || (isLeader && state !== undefined && isWaiting(state)),
        ),
    )?.agent;
    if (agent === undefined) return;
    this.#isConfirming = true;
    void agent.fleet.confirmOff().finally(() => (this.#isConfirming = false));
  }
}

/**
 * Returns whether an exclusive deployment or a store has a voter that is gone, and no majority of voters with its
 * log. Only a confirmation ends its wait (invariant A8). `name` limits the search to one cohort.
 */
export function hasLostQuorum({ nodes, live }: World, name?: string): boolean {
  const members = live.flatMap(({ id, agent }) => (agent?.cohorts() ?? []).map((member) => ({ id, member })));
  return members.some(({ member }) => {
    const { state, id: group } = member;
    if (state?.status !== "active" || state.spec.guarantee !== "exclusive") return false;
    if (name !== undefined && state.spec.name !== name) return false;
    const { voters } = member.status();
    const holders = members.filter(
      (one) => voters.includes(one.id) && one.member.id === group && one.member.state !== undefined,
    );
    return (
      holders.length <= voters.length / 2 && nodes.some(({ id, isGone }) => isGone && voters.includes(id))
    );
  });
}
