/**
 * Checks that the side of a partition with the quorum wins against a cohort that the other side has recovered
 * (invariant M1), although one of its voters fails as the partition heals. A further fault before the merge has
 * ended may cost that side its quorum, so the check then does not apply.
 */
import type { CohortState } from "../../src/core/cohort/state.ts";
import { isCause } from "../../src/model/causes/parse.ts";
import { isDescendant } from "../../src/model/cohort/cohort-record.ts";
import { deploymentName } from "../../src/model/deployment/spec.ts";
import type { World } from "../world/world.ts";
import { isExempt } from "./exemptions.ts";

interface Merge {
  readonly winner: CohortState;
  readonly loser: CohortState;
  readonly isRemembered: boolean;
}

export class QuorumChecker {
  readonly #world: World;
  #merges: readonly Merge[] = [];
  #isUndisturbed = false;

  constructor(world: World) {
    this.#world = world;
  }

  /** Call when a partition begins in a fleet whose nodes are all up and connected. */
  partitioned(): void {
    this.disturbed();
    this.#isUndisturbed = true;
  }

  /** Call for each other fault that stops a node or a link. */
  disturbed(): void {
    this.#isUndisturbed = false;
    const states = this.#states();
    this.#merges = this.#merges.filter(({ loser }) => {
      const isOpen = states.some((one) => continues(one, loser));
      return !isExempt("merge during a further fault", isOpen);
    });
  }

  /** Returns the merges that the heal starts. Call right before the heal, and pass the result to `expect`. */
  pending(restartsVoter: boolean): readonly Merge[] {
    const members = this.#world.live.flatMap(({ agent }) => agent?.cohorts() ?? []);
    const led = members.flatMap(({ state, isCurrentLeader }) =>
      isCurrentLeader && state?.status === "active" ? [state] : [],
    );
    return led.flatMap((winner) =>
      led.flatMap((loser) => {
        const fork = loser.relations?.line.find(({ group }) => group === winner.group);
        if (fork === undefined) return [];
        if (isExempt("merge during a further fault", !this.#isUndisturbed)) return [];
        // Unless only this side has a change, the proof is a voter's memory of the other side's absence (rule R4).
        const isRemembered =
          this.#world.options.viewSize === undefined && (!restartsVoter || winner.voters.length > 1);
        const isChanged =
          fork.isComplete === true &&
          winner.specVersion > fork.specVersion &&
          loser.specVersion <= fork.specVersion;
        if (isExempt("merge without proof of the quorum", !isRemembered && !isChanged)) return [];
        return [{ winner, loser, isRemembered }];
      }),
    );
  }

  expect(merges: readonly Merge[]): void {
    for (const { winner, loser } of merges) this.#world.trace(`${winner.group} must win over ${loser.group}`);
    this.#merges = [...this.#merges, ...merges];
  }

  /** Call once the fleet has converged. */
  violations(): readonly string[] {
    const states = this.#states();
    return this.#merges
      .filter(({ loser, isRemembered }) => {
        const final = states.find((one) => continues(one, loser));
        if (final === undefined) return false;
        return !isExempt("merge without proof of the quorum", !isRemembered && hasChangedFirst(final, loser));
      })
      .map(
        ({ winner, loser }) =>
          `M1: ${deploymentName(winner.spec)}: ${winner.group} kept its quorum, but lost to ${loser.group}`,
      );
  }

  #states(): readonly CohortState[] {
    return this.#world.live.flatMap(
      ({ agent }) => agent?.cohorts().flatMap(({ state }) => state ?? []) ?? [],
    );
  }
}

/** Returns whether `loser` has changed its spec between the heal and the merge. */
function hasChangedFirst({ history, historyCount }: CohortState, loser: CohortState): boolean {
  const since = history.slice(Math.max(0, history.length - (historyCount - loser.historyCount)));
  const first = since.find(({ kind }) =>
    ["declared", "scaled", "deleted", "failed", "conflict"].includes(kind),
  );
  return first !== undefined && !isCause(first.cause, "change-adopted");
}

function continues(state: CohortState, { group }: CohortState): boolean {
  return state.group === group || isDescendant({ ancestry: { line: state.relations?.line ?? [] } }, group);
}
