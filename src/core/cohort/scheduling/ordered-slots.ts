/**
 * The start and stop order of `ordinals: ordered`. Only a slot's first instance waits for the lower slots. After a
 * failure, members that need a quorum to become ready would otherwise wait for each other for ever.
 */
import type { Instant } from "../../machine.ts";
import type { NodeId } from "../../../model/ids.ts";
import { isOwnSlot, wantedSlots, type Slots } from "../slots.ts";
import { isAvailable, isServing, type CohortState, type PromiseRecord } from "../state.ts";

/** Returns `startedSlots` after an entry. */
export function startedSlotsAfter(
  before: readonly number[] | undefined,
  state: Slots & Pick<CohortState, "spec" | "promises">,
): readonly number[] | undefined {
  if (state.spec.ordinals !== "ordered") return undefined;
  const held = state.promises.values().filter((one) => before === undefined || isServing(one));
  return [...new Set([...(before ?? []), ...held.map(({ replica }) => replica)])].filter((slot) =>
    isOwnSlot(state, slot),
  );
}

/**
 * Returns the surplus replicas that may stop now: the highest, and a ready one only while all that stay are ready.
 * A number of `unschedulable` slots is not awaited, because they may need the capacity of a surplus replica.
 */
export function nextSurplus(
  state: CohortState,
  bySlot: ReadonlyMap<number, PromiseRecord>,
  unschedulable = 0,
): readonly PromiseRecord[] {
  const held = [...bySlot.values()];
  const [last] = held
    .filter(({ replica }) => !isOwnSlot(state, replica))
    .sort((a, b) => b.replica - a.replica);
  if (last === undefined || !isServing(last)) return [];
  const staying = held.filter((one) => isOwnSlot(state, one.replica) && isAvailable(one));
  return isAvailable(last) && staying.length + unschedulable < state.spec.replicas ? [] : [last];
}

export class OrderedStarts {
  /** By promise and restart count. A new leader measures the time again. */
  #readySince: ReadonlyMap<string, Instant> = new Map();
  #deadline: Instant | undefined;

  deadline(): Instant | undefined {
    return this.#deadline;
  }

  /** Returns the slots that wait until a lower one has been ready for the time `update.watch`. */
  waiting(state: CohortState, isLost: (node: NodeId) => boolean, now: Instant): ReadonlySet<number> {
    this.#deadline = undefined;
    if (state.spec.ordinals !== "ordered") return new Set();
    const keyOf = ({ id, restarts }: PromiseRecord): string => `${id} ${restarts}`;
    const sinceOf = (one: PromiseRecord): Instant => this.#readySince.get(keyOf(one)) ?? now;
    const ready = [...state.promises.values()].filter((one) => isAvailable(one) && !isLost(one.node));
    this.#readySince = new Map(ready.map((one) => [keyOf(one), sinceOf(one)]));
    const dueAt = new Map(
      ready.map((one) => [one.replica, sinceOf(one) + (state.spec.update?.watchMs ?? 0)]),
    );
    const [slots, started] = [wantedSlots(state), new Set(state.startedSlots)];
    const awaited = slots.find((slot) => (dueAt.get(slot) ?? Infinity) > now) ?? Infinity;
    const waiting = slots.filter((slot) => slot > awaited && !started.has(slot));
    if (waiting.length > 0) this.#deadline = dueAt.get(awaited);
    return new Set(waiting);
  }
}
