/** The steward's side of replacements that serve before the old replica stops: when one begins, and how it ends. */
import type { PromiseId } from "../../../model/ids.ts";
import type { Pace } from "../reconcile.ts";
import { canUpdateBeside } from "../../../model/template.ts";
import { replacementSteps } from "./replacements.ts";
import { isOccupying, type CohortState, type PromiseRecord } from "../state.ts";
import type { StewardStep } from "../steward-step.ts";

export class Succession {
  /** There was no room for another replica of this version beside the old ones. */
  #crampedHash: string | undefined;

  /** Whether an outdated replica that serves may go on until the next one does. */
  canBegin({ state }: StewardStep, { templateHash }: PromiseRecord): boolean {
    const old = state.templates.get(templateHash);
    const order = state.spec.update?.order;
    return (
      state.spec.guarantee === undefined &&
      this.#crampedHash !== state.templateHash &&
      old !== undefined &&
      canUpdateBeside(old, order) &&
      canUpdateBeside(state.spec.template, order)
    );
  }

  /** `toGo`: why promises are to go from their nodes. */
  advance(
    step: StewardStep,
    pace: Pick<Pace, "isTried" | "isWatched">,
    { isInVain, toGo }: { readonly isInVain: boolean; readonly toGo: ReadonlyMap<PromiseId, string> },
  ): void {
    const { state, isLost } = step;
    const reasonOf = ({ id }: PromiseRecord): string | undefined => toGo.get(id);
    const isGoing = ({ id }: PromiseRecord): boolean => toGo.has(id);
    const { begin, idle, done, kept } = replacementSteps(state, { isGoing, isLost }, pace);
    if (begin.length > 0 && !step.isInFlight("replace"))
      for (const [reason = "", promises] of Map.groupBy(begin, reasonOf))
        step.propose({ kind: "replace", replicas: promises.map(({ replica }) => replica), reason });
    if (idle.length > 0 && !step.isInFlight("release"))
      for (const [reason = "", promises] of Map.groupBy(idle, reasonOf))
        step.propose({ kind: "release", promises: promises.map(({ id }) => id), reason });
    if (done.length > 0 && !step.isInFlight("replaced"))
      step.propose({ kind: "replaced", replicas: done, reason: "another replica serves in its place" });
    const cramped = isInVain ? crampedUpdates(state, isGoing) : [];
    if (cramped.length > 0) this.#crampedHash = state.templateHash;
    if (kept.length + cramped.length > 0 && !step.isInFlight("kept"))
      step.propose({
        kind: "kept",
        replicas: [...kept, ...cramped],
        reason: cramped.length > 0 ? "there is no room for another one beside it" : "it may stay",
      });
  }
}

/**
 * Slots of an update whose successors have no promise: the old replicas have to make room for them. While others have one,
 * room comes with the old replicas that these replace. What is to go from its node would make room for nobody: it serves until there is some.
 */
function crampedUpdates(
  { replacements, promises, templateHash, spec }: CohortState,
  isGoing: (promise: PromiseRecord) => boolean,
): readonly number[] {
  const held = new Map(
    [...promises.values()].filter(isOccupying).map((promise) => [promise.replica, promise] as const),
  );
  const isMoving = [...replacements.values()].some((successor) => held.has(successor));
  if (isMoving || spec.update?.order === "start-first") return [];
  return [...replacements]
    .filter(([slot, successor]) => {
      const old = held.get(slot);
      return (
        !held.has(successor) && old?.templateHash !== templateHash && (old === undefined || !isGoing(old))
      );
    })
    .map(([slot]) => slot);
}
