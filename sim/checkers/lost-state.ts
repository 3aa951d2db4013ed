/**
 * Checks that no recovery blames a voter that once had the cohort's state for lacking it (rule A9 in
 * docs/internals/protocols/bootstrap.md). A voter may never have
 * received the state, because a bootstrap waits only for a majority.
 */
import { findCause } from "../../src/model/causes/parse.ts";
import type { CohortState } from "../../src/core/cohort/state.ts";
import type { GroupId } from "../../src/model/ids.ts";
import type { World } from "../world/world.ts";
import { isExempt } from "./exemptions.ts";

export class LostStateChecker {
  readonly #world: World;
  /** The names of the nodes that were seen with each cohort's state. */
  readonly #holders = new Map<GroupId, Set<string>>();
  /** Each cohort with its first epoch, which rises if the cohort wins over a recovery. */
  readonly #cohorts = new Map<GroupId, Pick<CohortState, "deployment" | "epoch">>();
  /** The causes of the recoveries that blame only voters that never had the state, or have handed it over. */
  readonly #explained = new Set<string>();

  constructor(world: World) {
    this.#world = world;
  }

  observe(): void {
    for (const { name, state } of this.#states()) {
      const holders = this.#holders.get(state.group);
      this.#holders.set(state.group, (holders ?? new Set<string>()).add(name));
      if (holders === undefined)
        this.#cohorts.set(state.group, { deployment: state.deployment, epoch: state.epoch });
      const ancestor = state.relations?.line.at(-1);
      if (holders !== undefined || ancestor === undefined) continue;
      const cause = state.history.findLast(({ kind }) => kind === "founded")?.cause ?? "";
      const hadState = blamedIn(cause).some((voter) => this.#holders.get(ancestor.group)?.has(voter));
      if (!hadState || this.#hasRival(ancestor.group, state)) this.#explained.add(cause);
    }
  }

  /** `restored` names a machine that has really lost state. */
  violations(restored?: string): readonly string[] {
    return this.#states()
      .flatMap(({ state }) => state.history.map(({ cause = "" }) => cause))
      .filter((cause) => blamedIn(cause).length > 0 && !this.#explained.has(cause))
      .filter((cause) => !isExempt("cohort lost in a restore", blamedIn(cause).includes(restored ?? "")));
  }

  /** Voters give up their state for a concurrent creation or an earlier recovery, which may then lose (F6, R4). */
  #hasRival(ancestor: GroupId, { group, deployment }: CohortState): boolean {
    const epoch = this.#cohorts.get(ancestor)?.epoch ?? Infinity;
    return [...this.#cohorts].some(
      ([id, other]) =>
        id !== ancestor && id !== group && other.deployment === deployment && other.epoch >= epoch,
    );
  }

  #states(): readonly { readonly name: string; readonly state: CohortState }[] {
    return this.#world.live.flatMap(({ name, agent }) =>
      (agent?.cohorts() ?? []).flatMap(({ state }) => (state === undefined ? [] : { name, state })),
    );
  }
}

function blamedIn(cause: string): readonly string[] {
  return findCause(cause, "voters-empty", "voters-lost-and-empty")?.fields.empty.split(", ") ?? [];
}
