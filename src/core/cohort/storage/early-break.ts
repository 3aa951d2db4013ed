/**
 * `failover: fast`: the leader breaks a dead node's promise before its lease has expired. The secondary then
 * fences the old primary. See F1 to F4 in docs/internals/protocols/replication.md.
 */
import { restartLeaseMs } from "../../../model/cohort/lease.ts";
import type { NodeId } from "../../../model/ids.ts";
import { unfencedVolumeOf } from "../../../model/storage/fast-failover.ts";
import { isSameGeneration, type Generation } from "../../../model/storage/replication.ts";
import { lossOf } from "../fleet.ts";
import type { LeaderStep } from "../leader/leader-step.ts";
import { isOccupying, type CohortState, type PromiseRecord } from "../state.ts";

export function proposeEarlyBreaks(step: LeaderStep): void {
  const { state, fleet } = step;
  // F3: without a third machine, nothing tells a dead primary from a secondary that is cut off.
  if (state.spec.failover === undefined || fleet.alive.size < 2 || step.isInFlight("break")) return;
  for (const promise of state.promises.values()) {
    const { id, node, replica } = promise;
    if (!step.isLost(node) || !step.isLeased(id)) continue;
    const successor = fleet.alive.get(successorOf(state, promise) ?? "");
    const generation = state.copies.get(replica)?.generation;
    if (successor === undefined || generation === undefined) continue;
    if (successor.isStalled === true || successor.isLeaving === true) continue;
    step.propose({ kind: "break", promises: [id], generation, ...lossOf(fleet, node) });
  }
}

/** F2: returns whether an early `break` still holds when the log applies it. */
export function mayBreakEarly(state: CohortState, promise: PromiseRecord, generation: Generation): boolean {
  return (
    isSameGeneration(generation, state.copies.get(promise.replica)?.generation) &&
    successorOf(state, promise) !== undefined
  );
}

/** F4: returns the slots that must stay empty, because `fast` was removed while an old instance may still run. */
export function slotsUnderOldLease({ state, isLeased }: LeaderStep): ReadonlySet<number> {
  if (state.spec.failover !== undefined) return new Set();
  const old = state.promises.values().filter(({ id, isBrokenEarly }) => isBrokenEarly && isLeased(id));
  return new Set(old.map(({ replica }) => replica));
}

/** Returns the node of the other current copy, if the log has no reason to wait for the promise's lease. */
function successorOf(state: CohortState, promise: PromiseRecord): NodeId | undefined {
  if (state.spec.failover === undefined || state.status !== "active" || !isOccupying(promise))
    return undefined;
  // An agent that is away for a planned restart cannot refute a suspicion.
  if (promise.leaseDuration?.ms === restartLeaseMs) return undefined;
  const template = state.templates.get(promise.templateHash);
  if (template?.copies === undefined || unfencedVolumeOf(template) !== undefined) return undefined;
  const record = state.copies.get(promise.replica);
  if (record?.current.includes(promise.node) !== true) return undefined;
  // A false suspicion must not trade a running replica for a copy that is in doubt.
  const { current, isPending, difference, refusal, failedOn } = record;
  if ((isPending ?? difference ?? refusal) !== undefined) return undefined;
  return current.find((node) => node !== promise.node && node !== failedOn);
}
