/**
 * Transfers leadership away from a node that is nearly full, or much smaller than another voter. Leading
 * needs few resources, but a full node has none to spare.
 *
 * Two rules prevent flapping. Every transfer is delayed, and the successor must have 30% of its CPU and
 * memory free, whereas a node counts as full below 10%.
 */
import { causeText, type Cause } from "../../../model/causes/cause.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { Resources } from "../../../model/deployment/spec.ts";
import type { Instant } from "../../machine.ts";
import type { Candidate } from "../messages.ts";
import { staggerOf } from "../scheduling/balance.ts";
import type { LeaderStep } from "./leader-step.ts";

/** A node is nearly full if less than this share of its CPU or memory is free. */
const nearlyFullShare = 0.1;
const successorFreeShare = 0.3;
/** A node counts as weak if another voter has this many times its CPU or memory. See `isWeak`. */
const weakFactor = 4;

export interface Succession {
  readonly voter: NodeId;
  readonly reason: Cause;
}

export class Leadership {
  #since: Instant | undefined;
  #deadline: Instant | undefined;

  deadline(): Instant | undefined {
    return this.#deadline;
  }

  /** Whether a transfer is pending, so that the leader needs updates on the voters' free capacity. */
  get isWatching(): boolean {
    return this.#since !== undefined;
  }

  /**
   * Returns the voter that should take over as leader, once a better voter has been available for a while.
   */
  check(step: LeaderStep, self: NodeId, voters: readonly NodeId[]): Succession | undefined {
    const { state, now, options } = step;
    this.#deadline = undefined;
    const successor = state.status === "active" ? betterLeader(step, self, voters) : undefined;
    if (successor === undefined) {
      this.#since = undefined;
      return undefined;
    }
    this.#since ??= now;
    // Stagger the transfers of this node's deployments, as replica moves are staggered.
    const dueAt = this.#since + options.balanceMs * (1 + staggerOf(state.deployment));
    if (now < dueAt) {
      this.#deadline = dueAt;
      return undefined;
    }
    this.#since = undefined;
    return successor;
  }
}

function betterLeader(
  { fleet, state: { deployment } }: LeaderStep,
  self: NodeId,
  voters: readonly NodeId[],
): Succession | undefined {
  const own = fleet.alive.get(self);
  if (own === undefined) return undefined;
  const withCapacity = voters
    .flatMap((id) => fleet.alive.get(id) ?? [])
    .filter((one) => one.id !== self && one.isClosed !== true && one.isLeaving !== true)
    .filter((one) => freeShare(one) >= successorFreeShare && one.isUnreliable !== true)
    .toSorted((a, b) => (a.id < b.id ? -1 : 1));
  const isFull = isNearlyFull(own);
  const able = isFull ? withCapacity : withCapacity.filter((one) => isWeak(own.capacity, one.capacity));
  // Spread the deployments that one node leads over several successors.
  const next = able[Math.floor((staggerOf(deployment) * able.length) / 4) % able.length];
  if (next === undefined) return undefined;
  const why = isFull ? "is nearly full" : "is much smaller";
  return {
    voter: next.id,
    reason: causeText("leader-transfer", { from: own.name, problem: why, to: next.name }),
  };
}

export function isNearlyFull(node: Candidate): boolean {
  return freeShare(node) < nearlyFullShare;
}

/** Returns the smaller of the free shares of CPU and memory. */
function freeShare({ free, capacity }: Candidate): number {
  const share = (of: "cpuMillis" | "memoryBytes"): number =>
    capacity === undefined || capacity[of] === 0 ? 1 : free[of] / capacity[of];
  return Math.min(share("cpuMillis"), share("memoryBytes"));
}

/**
 * Returns whether `own` is much smaller than `other` in one resource and larger in none. Two nodes are
 * therefore never both weak relative to each other.
 */
function isWeak(own: Resources | undefined, other: Resources | undefined): boolean {
  if (own === undefined || other === undefined) return false;
  const [cpu, memory] = [other.cpuMillis / own.cpuMillis, other.memoryBytes / own.memoryBytes];
  return Math.min(cpu, memory) >= 1 && Math.max(cpu, memory) >= weakFactor;
}
