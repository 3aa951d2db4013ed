/** The leader's controller that decides when start-first replacements begin and end. */
import { defined } from "../../../model/assert.ts";
import { causeText, type Cause } from "../../../model/causes/cause.ts";
import type { PromiseId } from "../../../model/ids.ts";
import type { Pace } from "../leader/reconcile.ts";
import { canStartFirst } from "../../../model/deployment/template.ts";
import { replacementSteps } from "./replacements.ts";
import { isOutdated } from "./kept-versions.ts";
import { isOccupying, isServing, type CohortState, type PromiseRecord } from "../state.ts";
import type { LeaderStep } from "../leader/leader-step.ts";
import { waitsForCapacity } from "../../../model/deployment/update-policy.ts";
import type { Disruptions } from "../scheduling/disruptions.ts";
import { unmountedPaths } from "../../../model/storage/replica-data.ts";

export class ReplacementController {
  /** The template hash for which no node had capacity for an extra replica. */
  #noCapacityHash: string | undefined;

  /** Returns whether an outdated replica may keep serving until its successor does. */
  canBegin({ state }: LeaderStep, promise: PromiseRecord): boolean {
    const old = state.templates.get(promise.templateHash);
    const order = state.spec.update?.order;
    return (
      state.spec.guarantee === undefined &&
      state.spec.ordinals === undefined &&
      this.#noCapacityHash !== state.templateHash &&
      old !== undefined &&
      unmountedPaths(old, state.unnamedData ?? []).length === 0 &&
      canStartFirst(old, order) &&
      canStartFirst(state.spec.template, order)
    );
  }

  /**
   * Proposes the next replacement steps. `toGo` has the promises that must leave their nodes, with the
   * reasons.
   */
  advance(
    step: LeaderStep,
    pace: Pick<Pace, "isTried" | "isWatched">,
    {
      isInVain,
      toGo,
      disruptions,
    }: {
      readonly disruptions: Disruptions;
      readonly isInVain: boolean;
      readonly toGo: ReadonlyMap<PromiseId, Cause>;
    },
  ): void {
    const { state, isLost } = step;
    const reasonOf = ({ id }: PromiseRecord): Cause =>
      defined(toGo.get(id), "the reason why a replica must leave");
    const isGoing = ({ id }: PromiseRecord): boolean => toGo.has(id);
    const { begin, idle, done, kept } = replacementSteps(state, { isGoing, isLost }, pace);
    if (begin.length > 0 && !step.isInFlight("replace"))
      for (const [reason, promises] of Map.groupBy(begin, reasonOf))
        step.propose({ kind: "replace", replicas: promises.map(({ replica }) => replica), reason });
    if (!step.isInFlight("release"))
      for (const promise of idle.toSorted((a, b) => b.replica - a.replica))
        if (disruptions.mayStop(step, promise))
          step.propose({ kind: "release", promises: [promise.id], reason: reasonOf(promise) });
    if (done.length > 0 && !step.isInFlight("replaced"))
      step.propose({ kind: "replaced", replicas: done, reason: causeText("replacement-ready") });
    const waiting = isInVain ? updatesWithoutCapacity(state, isGoing) : [];
    const blocked = waitsForCapacity(state.spec) ? [] : waiting;
    if (blocked.length > 0) this.#noCapacityHash = state.templateHash;
    // A crashing replica can be replaced without spare capacity, so the waiting replacements give way to it.
    const isCrashing = (one: PromiseRecord): boolean =>
      isServing(one) && one.phase === "backoff" && isOutdated(state, one) && !isLost(one.node);
    const cancelled = [
      ...kept,
      ...(waiting.length > 0 && state.promises.values().some(isCrashing) ? waiting : blocked),
    ];
    if (cancelled.length > 0 && !step.isInFlight("kept"))
      step.propose({
        kind: "kept",
        replicas: cancelled,
        reason: blocked.length > 0 ? causeText("no-spare-capacity") : causeText("replacement-cancelled"),
      });
  }
}

/**
 * Returns the slots of an update whose successors cannot be scheduled.
 *
 * Returns no slots while another successor has been scheduled, because capacity frees up when that
 * successor's predecessor stops. A replica that must leave its node is excluded and keeps serving, because
 * stopping it frees no usable capacity.
 */
function updatesWithoutCapacity(
  { replacements, promises, templateHash }: CohortState,
  isGoing: (promise: PromiseRecord) => boolean,
): readonly number[] {
  const held = new Map(
    [...promises.values()].filter(isOccupying).map((promise) => [promise.replica, promise] as const),
  );
  const isMoving = [...replacements.values()].some((successor) => held.has(successor));
  if (isMoving) return [];
  return [...replacements]
    .filter(([slot, successor]) => {
      const old = held.get(slot);
      return (
        !held.has(successor) && old?.templateHash !== templateHash && (old === undefined || !isGoing(old))
      );
    })
    .map(([slot]) => slot);
}
