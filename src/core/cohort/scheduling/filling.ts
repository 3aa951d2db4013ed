/**
 * Chooses the version for a missing replica, which is normally the desired version. But until the desired
 * version has passed its trial period, the replica of a dead node restarts in its old version. A bad update
 * therefore costs no capacity, even if nodes die during the update.
 */
import type { CohortState } from "../state.ts";
import { lastThatRan, mayFail, type FormerVersion } from "../versions/versions.ts";
import { heldVolumesOf } from "../../../model/storage/guest.ts";

type Filled = Pick<FormerVersion, "template" | "templateHash">;
type Wanted = Pick<CohortState, "rollout" | "templateHash"> & {
  readonly spec: Pick<CohortState["spec"], "template">;
};

/** Returns whether an award may use this template hash. */
export function isFilling(state: Wanted, templateHash: string): boolean {
  const isBack = mayFail(state.rollout) && lastThatRan(state.rollout)?.templateHash === templateHash;
  return isBack || templateHash === versionToFill(state).templateHash;
}

/**
 * Returns the slots to fill next and their common version.
 * - `isDecided`: the desired version has passed its trial period, or the old version cannot be scheduled.
 * - `isEmptied`: the update itself emptied the slot.
 */
export function nextFilling(
  state: CohortState,
  missing: readonly number[],
  { isDecided, isEmptied }: { readonly isDecided: boolean; readonly isEmptied: (slot: number) => boolean },
): { readonly slots: readonly number[]; readonly version: Filled } {
  const back = mayFail(state.rollout) && !isDecided ? lastThatRan(state.rollout) : undefined;
  // A failover must not convert the volumes between plain and replicated.
  if (
    back !== undefined &&
    back.template.restart !== "never" &&
    back.template.copies === state.spec.template.copies &&
    heldVolumesOf(back.template).join() === heldVolumesOf(state.spec.template).join()
  ) {
    const successors = new Set(state.replacements.values());
    // Find each slot's previous version from the promise that broke when its node died. New slots have no
    // promise, and completed replicas are skipped, so both get the desired version.
    const held = new Map(
      [...state.promises.values()]
        .filter(({ phase }) => phase !== "completed")
        .map((one) => [one.replica, one.templateHash]),
    );
    const slots = missing.filter(
      (slot) => held.get(slot) === back.templateHash && !successors.has(slot) && !isEmptied(slot),
    );
    if (slots.length > 0) return { slots, version: back };
  }
  return { slots: missing, version: versionToFill(state) };
}

/** Returns the desired version or, while an update is paused, the last version that ran. */
function versionToFill({ rollout, spec, templateHash }: Wanted): Filled {
  const isHeld = rollout?.isPaused === true && rollout.isUnderWay;
  return (isHeld ? lastThatRan(rollout) : undefined) ?? { template: spec.template, templateHash };
}
