/** The subscriptions that keep the nodes of this node's cohorts and promises in a partial view. */
import type { CohortState } from "../../core/cohort/state.ts";
import type { CohortRef } from "../../model/cohort/promise.ts";
import type { NodeId } from "../../model/ids.ts";
import type { Discovery } from "../fleet/discovery/discovery.ts";
import type { Group } from "./group.ts";

export class CohortSubscriptions {
  readonly #discovery: Discovery;
  readonly #inputs = new WeakMap<Group, readonly unknown[]>();

  constructor(discovery: Discovery) {
    this.#discovery = discovery;
  }

  /** Subscribes on every member, not only on the leader, so that a new leader needs no lookup. */
  stepped(group: Group): void {
    if (!this.#discovery.isPartial) return;
    const owner = `cohort/${group.serial}`;
    if (group.isClosed) return this.#discovery.subscribe(owner, []);
    const { state, peers, charter } = group;
    const inputs = [peers.ids, state?.promises, state?.homes, state?.copies];
    if (this.#inputs.get(group)?.every((input, at) => input === inputs[at]) === true) return;
    this.#inputs.set(group, inputs);
    const nodes = state === undefined ? charter.voters : nodesOf(state);
    this.#discovery.subscribe(owner, [...peers.ids, ...nodes]);
  }

  promisesChanged(table: { entries(): readonly { readonly cohort: CohortRef }[] }): void {
    if (!this.#discovery.isPartial) return;
    this.#discovery.subscribe("promises", new Set(table.entries().flatMap(({ cohort }) => cohort.voters)));
  }
}

function nodesOf({ promises, homes, copies }: CohortState): readonly NodeId[] {
  return [
    ...promises.values().map(({ node }) => node),
    ...homes.values(),
    ...copies
      .values()
      .flatMap(({ current, primary, secondary = primary, outdated }) => [
        ...current,
        secondary,
        ...outdated.map(({ node }) => node),
      ]),
  ];
}
