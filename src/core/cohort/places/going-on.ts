/**
 * A node that was taken for dead comes back with replicas whose slots nobody has taken: their data is there, they are bound to it, or no other
 * node had room. To end them and begin the same anew would only be an outage, so they go on in place.
 */
import type { NodeId, PromiseId } from "../../../model/ids.ts";
import { isEverywhere } from "../../../model/place.ts";
import type { InstanceReport } from "../../../model/promise.ts";
import { isWantedSlot } from "../slots.ts";
import { isOccupying, type CohortState, type PromiseRecord } from "../state.ts";
import type { StewardStep } from "../steward-step.ts";
import { isFilling } from "./filling.ts";
import { slotsByHome } from "./homes.ts";

type State = Pick<CohortState, "status" | "spec" | "templateHash" | "rollout" | "promises" | "homes">;

/** It is broken, its slot is empty, and an award of that slot could be of the same version to the same node. */
export function mayGoOn(state: State, promise: PromiseRecord): boolean {
  const { node, replica, templateHash } = promise;
  // The run has counted a lost try.
  if (state.spec.job !== undefined) return false;
  // What is exclusive has ended with its lease, and the next instance needs a greater token.
  if (isOccupying(promise) || state.status !== "active" || state.spec.guarantee !== undefined) return false;
  return (
    (templateHash === state.templateHash || isFilling(state, templateHash)) &&
    slotsByHome(state, [replica]).bound.every((slot) => slot.node === node) &&
    !state.promises.values().some((other) => other.replica === replica && isOccupying(other))
  );
}

export class GoingOn {
  /** What nodes have said of broken promises when they were asked; undefined: it is gone there, or going. */
  readonly #heard = new Map<PromiseId, InstanceReport | undefined>();

  /** `reports`: all that the node has. */
  heard({ promises }: CohortState, node: NodeId, reports: readonly InstanceReport[]): void {
    for (const promise of promises.values()) {
      if (promise.node !== node || isOccupying(promise)) continue;
      const report = reports.find((one) => one.promise === promise.id);
      const isGoing = report?.phase === "stopping" || report?.phase === "stopped";
      this.#heard.set(promise.id, isGoing ? undefined : report);
    }
  }

  /** Broken promises that go on, unless their nodes say that they are gone: meanwhile they are not released. */
  look({ state, fleet }: StewardStep): readonly PromiseRecord[] {
    for (const id of this.#heard.keys())
      if (state.promises.get(id)?.stage !== "broken") this.#heard.delete(id);
    const { place, replicas } = state.spec;
    return [...state.promises.values()].filter((promise) => {
      const node = isOccupying(promise) ? undefined : fleet.alive.get(promise.node);
      if (node === undefined) return false;
      if (this.#heard.has(promise.id) && this.#heard.get(promise.id) === undefined) return false;
      // Where each node has a slot, that went with the node and opens again for it, unless the node gives its replicas away.
      const isWanted = isEverywhere(place)
        ? replicas > 0 &&
          node.isLeaving !== true &&
          !state.promises.values().some((one) => one.node === node.id && isOccupying(one))
        : isWantedSlot(state, promise.replica);
      return isWanted && mayGoOn(state, promise);
    });
  }

  /** The nodes that have yet to say what they have of these. */
  unheard(back: readonly PromiseRecord[]): readonly NodeId[] {
    return back.filter(({ id }) => !this.#heard.has(id)).map(({ node }) => node);
  }

  /** Answers with the slots that are about to be served again. A node that is silent keeps no slot from being given away. */
  advance(step: StewardStep, back: readonly PromiseRecord[]): ReadonlySet<number> {
    const going = back.filter(({ id, replica }) => this.#heard.has(id) && isWantedSlot(step.state, replica));
    if (!step.isInFlight("gone-on"))
      for (const [node, promises] of Map.groupBy(going, (promise) => promise.node))
        step.propose({
          kind: "gone-on",
          node,
          reports: promises.flatMap(({ id }) => this.#heard.get(id) ?? []),
        });
    return new Set(going.map(({ replica }) => replica));
  }
}
