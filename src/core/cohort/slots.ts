/**
 * Determines which slots a deployment fills: the lowest slots that are not closed. A slot is closed if it was
 * idle when the deployment scaled down, or if its replica was replaced by a replica in another slot. During
 * such a replacement, the new replica has an additional slot.
 */
import type { CohortState } from "./state.ts";
import { activeTasks } from "../../model/jobs/job-state.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { isEverywhere } from "../../model/scheduling/constraints.ts";

export type Slots = Pick<CohortState, "closed" | "replacements"> &
  Partial<Pick<CohortState, "job">> & {
    readonly spec: { readonly replicas: number };
  };

export function isWantedSlot(slots: Slots, slot: number): boolean {
  if (slots.job !== undefined) return activeTasks(slots.job).some((task) => task.slot === slot);
  return isOwnSlot(slots, slot) || isSuccessor(slots, slot);
}

/** Returns whether the slot is one of the `spec.replicas` regular slots. */
export function isOwnSlot({ spec, closed }: Slots, slot: number): boolean {
  if (closed.has(slot)) return false;
  const below = closed.size === 0 ? 0 : [...closed].filter((other) => other < slot).length;
  return slot - below < spec.replicas;
}

function isSuccessor({ replacements }: Slots, slot: number): boolean {
  return replacements.size > 0 && [...replacements.values()].includes(slot);
}

/** Returns the desired slots in ascending order. */
export function wantedSlots(slots: Slots): readonly number[] {
  const own = ownSlots(slots);
  return slots.replacements.size === 0
    ? own
    : [...own, ...slots.replacements.values()].toSorted((a, b) => a - b);
}

export function ownSlots({ spec, closed }: Slots): readonly number[] {
  const slots: number[] = [];
  for (let slot = 0; slots.length < spec.replicas; slot++) if (!closed.has(slot)) slots.push(slot);
  return slots;
}

/**
 * Returns the closed slots after scaling to `replicas`. Scaling down removes the highest ranks first, then
 * the highest slots. Scaling up reopens closed slots first.
 */
export function closedFor(
  before: Slots,
  replicas: number,
  rankOf: (slot: number) => number,
): ReadonlySet<number> {
  const slots = wantedSlots(before);
  const closed = [...before.closed].filter((slot) => !isSuccessor(before, slot)).toSorted((a, b) => a - b);
  const kept =
    replicas < slots.length
      ? slots.toSorted((a, b) => rankOf(a) - rankOf(b) || a - b).slice(0, replicas)
      : [...slots, ...closed.slice(0, replicas - slots.length)];
  return closedExcept(kept);
}

/** Returns the closed slots after `successor` has replaced `slot`. */
export function closedAfter(before: Slots, slot: number, successor: number): ReadonlySet<number> {
  return closedExcept([...ownSlots(before).filter((other) => other !== slot), successor]);
}

/** Returns the closed slots if the `open` slots stay, and further replicas first get the slots that have data. */
export function closedForData(
  { spec, homes }: Pick<CohortState, "spec" | "homes">,
  open: readonly number[] = [],
): ReadonlySet<number> {
  const slots = new Set([...open, ...[...homes.keys()].toSorted((a, b) => a - b)]);
  for (let slot = 0; slots.size < spec.replicas; slot++) slots.add(slot);
  return closedExcept([...slots].slice(0, spec.replicas));
}

/** Returns whether the deployment's data may be in any slots, because its replicas do not count from 0. */
export function hasFreeSlots({ job, ordinals, place, template }: DeploymentSpec): boolean {
  return (job ?? ordinals ?? template.subdomain ?? template.oneOff) === undefined && !isEverywhere(place);
}

/** Returns the closed slots if exactly the `kept` slots are desired. */
export function closedExcept(kept: readonly number[]): ReadonlySet<number> {
  const highest = Math.max(-1, ...kept);
  const wanted = new Set(kept);
  return new Set(Array.from({ length: highest + 1 }, (_, slot) => slot).filter((slot) => !wanted.has(slot)));
}
