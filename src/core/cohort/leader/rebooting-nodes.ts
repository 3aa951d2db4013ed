/**
 * Delays the replacement of replicas that have files in unnamed volumes on a node that has shut down. A
 * replacement would destroy those files, so the node gets time to boot.
 */
import { maintenanceGraceMs, staysThroughShutdown } from "../../../model/fleet/maintenance.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { Instant } from "../../machine.ts";
import { isWantedSlot } from "../slots.ts";
import { isServing } from "../state.ts";
import { earlier, type LeaderStep } from "./leader-step.ts";
import { isOutdated } from "../versions/kept-versions.ts";

export class RebootingNodes {
  #lostAt: ReadonlyMap<NodeId, Instant> = new Map();
  #deadline: Instant | undefined;

  deadline(): Instant | undefined {
    return this.#deadline;
  }

  /** Returns a step in which the awaited nodes do not count as lost. */
  advance(step: LeaderStep): LeaderStep {
    const { state, fleet, now } = step;
    const lostAt = new Map<NodeId, Instant>();
    this.#deadline = undefined;
    for (const promise of state.promises.values()) {
      const node = fleet.dead.get(promise.node) ?? fleet.shutDown?.find(({ id }) => id === promise.node);
      if (node === undefined || !staysThroughShutdown(node, state.deployment)) continue;
      if (node.hasLeft === true || node.isForgotten === true || state.status !== "active") continue;
      // A user's update, restart or scale-down ends the wait.
      if (!isServing(promise) || isOutdated(state, promise) || !isWantedSlot(state, promise.replica))
        continue;
      const at = this.#lostAt.get(node.id) ?? now + maintenanceGraceMs;
      lostAt.set(node.id, at);
      if (now < at) this.#deadline = earlier(this.#deadline, at);
    }
    this.#lostAt = lostAt;
    if (lostAt.size === 0) return step;
    return { ...step, isLost: (node) => step.isLost(node) && now >= (lostAt.get(node) ?? now) };
  }
}
