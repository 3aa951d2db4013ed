/**
 * Reinstates the replicas of a node that was declared dead and returns while their slots are still free, or
 * before their replacements are ready. Stopping these replicas would only cause an outage.
 */
import { isCordonTolerated } from "../fleet.ts";
import type { NodeId, PromiseId } from "../../../model/ids.ts";
import { isEverywhere } from "../../../model/scheduling/constraints.ts";
import type { InstanceReport } from "../../../model/cohort/promise.ts";
import { workloadOf } from "../../../model/deployment/workload.ts";
import { isWantedSlot } from "../slots.ts";
import { isOccupying, type CohortState, type PromiseRecord } from "../state.ts";
import type { LeaderStep } from "../leader/leader-step.ts";
import { isFilling } from "./filling.ts";
import { slotsByDataNode } from "./data-nodes.ts";
import { isOutdated } from "../versions/kept-versions.ts";
import { ShortOutages } from "./short-outages.ts";

type State = Pick<
  CohortState,
  "status" | "spec" | "templateHash" | "rollout" | "promises" | "homes" | "copies"
>;

/** Returns whether a `gone-on` entry applies to the promise. Every release must give the same result. */
export function mayReinstate(state: State, promise: PromiseRecord): boolean {
  return fitsSlot(state, promise, true) && occupantOf(state, promise) === undefined;
}

function occupantOf({ promises }: State, { replica }: PromiseRecord): PromiseRecord | undefined {
  return promises.values().find((other) => other.replica === replica && isOccupying(other));
}

/** Returns whether the promise is broken, and its slot could be awarded to the same node with the same version. */
function fitsSlot(state: State, promise: PromiseRecord, onlyVolumes = false): boolean {
  const { node, replica, templateHash } = promise;
  // A job's replica is never reinstated, because the run has already counted that attempt as lost.
  if (workloadOf(state.spec).kind === "job") return false;
  // An exclusive replica stopped when its lease expired, and its successor needs a higher fencing token.
  if (isOccupying(promise) || state.status !== "active" || state.spec.guarantee !== undefined) return false;
  if (state.copies.has(replica)) return false;
  const isKept =
    !isOutdated(state, promise) &&
    state.rollout?.former.some((one) => one.templateHash === templateHash) === true;
  return (
    (templateHash === state.templateHash || isKept || isFilling(state, templateHash)) &&
    slotsByDataNode(state, [replica], { onlyVolumes }).bound.every((slot) => slot.node === node)
  );
}

export class Reinstatement {
  readonly outages = new ShortOutages();
  /**
   * The nodes' reports on broken promises, from inquiries. Undefined means that the replica is gone or
   * stopping.
   */
  readonly #reported = new Map<PromiseId, InstanceReport | undefined>();
  #candidates: readonly PromiseRecord[] = [];

  /** The result of the last `findCandidates`. */
  get candidates(): readonly PromiseRecord[] {
    return this.#candidates;
  }

  /** Records the response to an inquiry. `reports` lists all of this cohort's promises that the node has. */
  reported({ promises }: CohortState, node: NodeId, reports: readonly InstanceReport[]): void {
    for (const promise of promises.values()) {
      if (promise.node !== node || isOccupying(promise)) continue;
      const report = reports.find((one) => one.promise === promise.id);
      const isGoing = report?.phase === "stopping" || report?.phase === "stopped";
      this.#reported.set(promise.id, isGoing ? undefined : report);
    }
  }

  /**
   * Finds the broken promises to reinstate, unless their nodes report the replicas as gone. These promises
   * are not released in the meantime.
   */
  findCandidates(step: LeaderStep): void {
    const { state, fleet } = step;
    for (const id of this.#reported.keys()) {
      const promise = state.promises.get(id);
      if (promise?.stage !== "broken" || step.isLost(promise.node)) this.#reported.delete(id);
    }
    const { place, replicas } = state.spec;
    this.#candidates = [...state.promises.values()].filter((promise) => {
      const node = isOccupying(promise) ? undefined : fleet.alive.get(promise.node);
      if (node === undefined) return false;
      if (this.#reported.has(promise.id) && this.#reported.get(promise.id) === undefined) return false;
      // With `everywhere`, the slot was removed when the node died. The slot is added again on the node's
      // return, unless the node is draining.
      const isWanted = isEverywhere(place)
        ? replicas > 0 &&
          (node.isLeaving !== true || isCordonTolerated(node, place)) &&
          !state.promises.values().some((one) => one.node === node.id && isOccupying(one))
        : isWantedSlot(state, promise.replica);
      const [replacement, report] = [occupantOf(state, promise), this.#reported.get(promise.id)];
      const stays =
        isWanted &&
        fitsSlot(state, promise) &&
        (replacement === undefined || this.outages.keepsOriginal(step, promise, replacement, report));
      // The leader now releases the replica, which outdates the report.
      if (!stays && report !== undefined) this.#reported.set(promise.id, undefined);
      return stays;
    });
  }

  /** Returns the nodes that have not yet reported on the candidates. */
  unreported(): readonly NodeId[] {
    return this.#candidates.filter(({ id }) => !this.#reported.has(id)).map(({ node }) => node);
  }

  /**
   * Proposes the reinstatements and returns the slots that must stay free. An unresponsive node does not
   * prevent its slot from being rescheduled, except with `everywhere`, where the slot exists only for that node.
   */
  advance(step: LeaderStep): ReadonlySet<number> {
    const going = this.#candidates.filter(
      ({ id, replica }) => this.#reported.has(id) && isWantedSlot(step.state, replica),
    );
    if (!step.isInFlight("gone-on"))
      for (const [node, promises] of Map.groupBy(going, (promise) => promise.node)) {
        const replacements = promises.flatMap((promise) => occupantOf(step.state, promise) ?? []);
        if (replacements.length > 0) this.outages.cancel(step, node, { originals: promises, replacements });
        step.propose({
          kind: "gone-on",
          node,
          reports: promises.flatMap(({ id }) => this.#reported.get(id) ?? []),
        });
      }
    const kept = isEverywhere(step.state.spec.place) ? this.#candidates : going;
    return new Set(kept.map(({ replica }) => replica));
  }
}
