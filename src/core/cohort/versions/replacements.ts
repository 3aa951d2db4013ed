/**
 * Start-first replacement: the old replica serves until its successor does. The successor gets its own slot,
 * because two replicas in one slot would share an address. Once the successor serves, it keeps that slot, and
 * the old slot is closed.
 */
import type { NodeId } from "../../../model/ids.ts";
import { stopsBeforeMoving, canOverlap } from "../../../model/deployment/template.ts";
import type { LeaderChange } from "../log/commands.ts";
import { note, slotsWithout, type Draft } from "../log/draft.ts";
import type { Pace } from "../leader/reconcile.ts";
import { closedAfter, isOwnSlot, isWantedSlot, type Slots } from "../slots.ts";
import { isAvailable, isOccupying, isServing, type CohortState, type PromiseRecord } from "../state.ts";
import { isOutdated } from "./kept-versions.ts";
import { forbidsMoves } from "../../../model/deployment/disruption.ts";
import { tyingImagePathsOf } from "../../../model/storage/replica-data.ts";

type Change<Kind extends LeaderChange["kind"]> = Extract<LeaderChange, { readonly kind: Kind }>;

export interface ReplacementSteps {
  /** Serving replicas that must leave their nodes and need a successor first. */
  readonly begin: readonly PromiseRecord[];
  /**
   * Replicas that must leave and are released without a successor, because they are not serving or are
   * exclusive.
   */
  readonly idle: readonly PromiseRecord[];
  /** Slots whose successor takes over now. */
  readonly done: readonly number[];
  /** Slots whose replacement is cancelled. */
  readonly kept: readonly number[];
}

/** Returns the next replacement steps. `isGoing` returns whether a replica must leave its node. */
export function replacementSteps(
  state: CohortState,
  {
    isGoing,
    isLost,
  }: {
    readonly isGoing: (promise: PromiseRecord) => boolean;
    readonly isLost: (node: NodeId) => boolean;
  },
  { isTried, isWatched }: Pick<Pace, "isTried" | "isWatched">,
): ReplacementSteps {
  const steps = {
    begin: new Array<PromiseRecord>(),
    idle: new Array<PromiseRecord>(),
    done: new Array<number>(),
    kept: new Array<number>(),
  };
  if (state.status !== "active") return steps;
  const bySlot = new Map<number, PromiseRecord>();
  for (const promise of state.promises.values()) {
    if (!isOccupying(promise) || isLost(promise.node)) continue;
    bySlot.set(promise.replica, promise);
    // A completed replica must not run again on another node.
    const isInactive = !isServing(promise) || promise.phase === "completed";
    if (isInactive || !isGoing(promise) || !canLeave(state, promise)) continue;
    if (!isAvailable(promise) || stopsFirst(state, promise)) steps.idle.push(promise);
    else if (isOwnSlot(state, promise.replica) && !state.replacements.has(promise.replica))
      steps.begin.push(promise);
  }
  const awaited = awaitedOriginals(state, isLost);
  for (const [slot, successor] of state.replacements) {
    const [old, next] = [bySlot.get(slot), bySlot.get(successor)];
    const isServed =
      next !== undefined &&
      isAvailable(next) &&
      (next.templateHash !== state.templateHash || (isTried && isWatched(next)));
    if (old === undefined && awaited.has(slot) && !isServed) continue;
    if (old === undefined || !isServing(old) || isServed) steps.done.push(slot);
    else if (!isOutdated(state, old) && !isGoing(old)) steps.kept.push(slot);
  }
  return steps;
}

/**
 * Returns the slots whose ready replica lost its node during a replacement. Such a slot stays open and empty,
 * because the node may return before the successor serves.
 */
export function awaitedOriginals(state: CohortState, isLost: (node: NodeId) => boolean): ReadonlySet<number> {
  const slots = new Set<number>();
  for (const old of state.promises.values()) {
    const successor = state.replacements.get(old.replica);
    if (successor === undefined || !old.ready || (isOccupying(old) && !isLost(old.node))) continue;
    const next = servingAt(state, successor);
    if (next === undefined || !isOutdated(state, next)) slots.add(old.replica);
  }
  return slots;
}

export function stopsFirst({ templates, spec }: CohortState, { templateHash }: PromiseRecord): boolean {
  return (
    spec.guarantee === "exclusive" ||
    spec.ordinals !== undefined ||
    forbidsMoves(spec.disruption) ||
    stopsBeforeMoving(templates.get(templateHash) ?? spec.template, spec.update?.order)
  );
}

function canLeave(state: CohortState, promise: PromiseRecord): boolean {
  const old = state.templates.get(promise.templateHash) ?? state.spec.template;
  return canOverlap(old) && canOverlap(state.spec.template) && !hasUnnamedData(state, promise);
}

/** Returns whether the replica or its successor has files in a `VOLUME` without a mount. */
function hasUnnamedData(state: CohortState, { templateHash }: PromiseRecord): boolean {
  const { spec, templates, unnamedData = [] } = state;
  return [templates.get(templateHash) ?? spec.template, spec.template].some(
    (template) => tyingImagePathsOf({ spec: { ...spec, template }, unnamedData }).length > 0,
  );
}

/** Returns the slot for the next successor. */
export function successorSlot(slots: Slots & Pick<CohortState, "promises">): number {
  const occupied = new Set([...slots.promises.values()].filter(isOccupying).map(({ replica }) => replica));
  let slot = 0;
  while (isWantedSlot(slots, slot) || occupied.has(slot)) slot++;
  return slot;
}

export function applyReplace(draft: Draft, { replicas, reason }: Change<"replace">): void {
  if (draft.status !== "active") return;
  for (const slot of replicas) {
    const old = servingAt(draft, slot);
    if (old === undefined || !isOwnSlot(draft, slot) || draft.replacements.has(slot)) continue;
    draft.replacements = new Map([...draft.replacements, [slot, successorSlot(draft)]]);
    // This replacement is not part of an update. Count the successor's empty slot in `emptyOtherwise`, so
    // that an update does not wait for it.
    if (old.templateHash === draft.templateHash) draft.emptyOtherwise += 1;
    note(draft, { kind: "replacing", cause: reason }, old);
  }
}

export function applyReplaced(draft: Draft, { replicas, reason }: Change<"replaced">): void {
  for (const slot of replicas) {
    const successor = draft.replacements.get(slot);
    if (successor === undefined) continue;
    const old = servingAt(draft, slot);
    draft.closed = closedAfter(draft, slot, successor);
    endReplacement(draft, slot);
    if (old === undefined) continue;
    draft.promises.set(old.id, { ...old, stage: "releasing", sinceMs: draft.atMs });
    note(draft, { kind: "releasing", cause: reason }, old);
  }
}

/** Cancels replacements. Any successor that has started becomes surplus. */
export function applyKept(draft: Draft, { replicas, reason }: Change<"kept">): void {
  for (const slot of replicas) {
    if (!draft.replacements.has(slot)) continue;
    endReplacement(draft, slot);
    const old = servingAt(draft, slot);
    if (old !== undefined) note(draft, { kind: "kept", cause: reason }, old);
  }
}

function endReplacement(draft: Draft, slot: number): void {
  draft.replacements = new Map([...draft.replacements].filter(([other]) => other !== slot));
  draft.emptyOtherwise = Math.min(draft.emptyOtherwise, slotsWithout(draft, isServing));
}

function servingAt({ promises }: Pick<CohortState, "promises">, slot: number): PromiseRecord | undefined {
  return promises.values().find((promise) => promise.replica === slot && isServing(promise));
}
