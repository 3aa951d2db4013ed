/**
 * Detects nodes that were down or whose agent has restarted. Such a node may have forgotten its promises,
 * because its disk may have been restored to an older state.
 */
import type { NodeId } from "../../../model/ids.ts";
import { forgetUnknownNodes, type KnownFleet, lossOf } from "../fleet.ts";
import type { CohortState } from "../state.ts";

export class ReturningNodes {
  /** The last known boot ID of each node. A node gossips its boot ID only for a while after starting. */
  readonly #bootIds = new Map<NodeId, number>();

  /**
   * Nodes that reported state of another lineage while the membership protocol did not list them as alive.
   * They are queried once they are alive.
   */
  readonly #awaited = new Set<NodeId>();

  met(node: NodeId, fleet: KnownFleet): void {
    if (!fleet.alive.has(node)) this.#awaited.add(node);
  }

  check({ promises }: CohortState, before: KnownFleet | undefined, fleet: KnownFleet): readonly NodeId[] {
    const replicaNodes = new Set([...promises.values()].map(({ node }) => node));
    for (const node of this.#awaited)
      if (fleet.alive.has(node) && this.#awaited.delete(node)) replicaNodes.add(node);
    for (const table of [this.#bootIds, this.#awaited]) forgetUnknownNodes(table, fleet);
    return [...replicaNodes].filter((node) => {
      const then = before?.alive.get(node);
      const now = fleet.alive.get(node);
      const known = this.#bootIds.get(node) ?? then?.life;
      const life = now?.life ?? known;
      if (life !== undefined) this.#bootIds.set(node, life);
      const wasAway = before !== undefined && then === undefined;
      return now !== undefined && (wasAway || (known !== undefined && life !== known));
    });
  }
}

/** Returns when the log recorded the node's death, if a promise on the node is still broken for that reason. */
export function deathField(
  { promises, history }: CohortState,
  fleet: KnownFleet,
  node: NodeId,
): { readonly declaredDeadMs?: number } {
  const { reason } = lossOf(fleet, node);
  const event = history.findLast(
    (one) => one.node === node && one.cause === reason && promises.get(one.promise ?? "")?.stage === "broken",
  );
  return event === undefined ? {} : { declaredDeadMs: event.atMs };
}
