/**
 * Gives a node that has shut down time to boot, if a replacement would lose something: the files in a replica's
 * unnamed volumes, or a job's last try that is not known to have started.
 */
import { maintenanceGraceMs, staysThroughShutdown } from "../../../model/fleet/maintenance.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { Instant } from "../../machine.ts";
import { isWantedSlot } from "../slots.ts";
import { isServing, type CohortState, type PromiseRecord } from "../state.ts";
import type { NamedNode } from "../messages.ts";
import { isLastUnstartedTry } from "../jobs/tries.ts";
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
      if (node?.shutdown === undefined || !isWorthWaitingFor(state, promise, node)) continue;
      if (node.hasLeft === true || node.isForgotten === true || state.status !== "active") continue;
      const at = this.#lostAt.get(node.id) ?? now + maintenanceGraceMs;
      lostAt.set(node.id, at);
      if (now < at) this.#deadline = earlier(this.#deadline, at);
    }
    this.#lostAt = lostAt;
    if (lostAt.size === 0) return step;
    return { ...step, isLost: (node) => step.isLost(node) && now >= (lostAt.get(node) ?? now) };
  }
}

function isWorthWaitingFor(state: CohortState, promise: PromiseRecord, node: NamedNode): boolean {
  if (state.job !== undefined && isLastUnstartedTry(state.job, promise.id)) return true;
  if (!staysThroughShutdown(node, state.deployment)) return false;
  // A user's update, restart or scale-down ends the wait.
  return isServing(promise) && !isOutdated(state, promise) && isWantedSlot(state, promise.replica);
}
