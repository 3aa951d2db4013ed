/**
 * Leading costs little, and a full machine has nothing to spare: a steward on one has a voter with room succeed it. Who takes over has three
 * times as much free as would make it give up in its turn, and waits as long before it does, so that nothing goes back and forth.
 */
import type { NodeId } from "../../model/ids.ts";
import type { Resources } from "../../model/spec.ts";
import type { Instant } from "../machine.ts";
import type { Candidate } from "./messages.ts";
import { turnOf } from "./places/balance.ts";
import type { StewardStep } from "./steward-step.ts";

/** With less of its CPU or memory free a machine is nearly full. */
const crampedShare = 0.1;
const roomyShare = 0.3;
/** So many times smaller than another one a machine is weak. */
const weakFactor = 4;

export interface Succession {
  readonly voter: NodeId;
  readonly reason: string;
}

export class Leadership {
  #since: Instant | undefined;
  #deadline: Instant | undefined;

  deadline(): Instant | undefined {
    return this.#deadline;
  }

  /** How much is free where matters now. */
  get isWatching(): boolean {
    return this.#since !== undefined;
  }

  /** Who is to lead in place of this node, once that has been so for a while. */
  look(step: StewardStep, self: NodeId, voters: readonly NodeId[]): Succession | undefined {
    const { state, now, options } = step;
    this.#deadline = undefined;
    const successor = state.status === "active" ? betterSteward(step, self, voters) : undefined;
    if (successor === undefined) {
      this.#since = undefined;
      return undefined;
    }
    this.#since ??= now;
    // Those that this node leads go one by one, as with replicas that move.
    const dueAt = this.#since + options.balanceMs * (1 + turnOf(state.deployment));
    if (now < dueAt) {
      this.#deadline = dueAt;
      return undefined;
    }
    this.#since = undefined;
    return successor;
  }
}

function betterSteward(
  { fleet, state: { deployment } }: StewardStep,
  self: NodeId,
  voters: readonly NodeId[],
): Succession | undefined {
  const own = fleet.alive.get(self);
  if (own === undefined) return undefined;
  const roomy = voters
    .flatMap((id) => fleet.alive.get(id) ?? [])
    .filter((one) => one.id !== self && one.isClosed !== true && one.isLeaving !== true)
    .filter((one) => freeShare(one) >= roomyShare)
    .toSorted((a, b) => (a.id < b.id ? -1 : 1));
  const isFull = isNearlyFull(own);
  const able = isFull ? roomy : roomy.filter((one) => isWeak(own.capacity, one.capacity));
  // Many deployments that one machine leads do not all go to the same one.
  const next = able[Math.floor((turnOf(deployment) * able.length) / 4) % able.length];
  if (next === undefined) return undefined;
  const why = isFull ? "is nearly full" : "is much smaller";
  return { voter: next.id, reason: `${own.name} ${why}, and ${next.name} has room` };
}

export function isNearlyFull(node: Candidate): boolean {
  return freeShare(node) < crampedShare;
}

/** The smaller of the shares of CPU and memory. */
function freeShare({ free, capacity }: Candidate): number {
  const share = (of: keyof Resources): number =>
    capacity === undefined || capacity[of] === 0 ? 1 : free[of] / capacity[of];
  return Math.min(share("cpuMillis"), share("memoryBytes"));
}

/** Much smaller in one respect and greater in none: so never each of two. */
function isWeak(own: Resources | undefined, other: Resources | undefined): boolean {
  if (own === undefined || other === undefined) return false;
  const [cpu, memory] = [other.cpuMillis / own.cpuMillis, other.memoryBytes / own.memoryBytes];
  return Math.min(cpu, memory) >= 1 && Math.max(cpu, memory) >= weakFactor;
}
