/**
 * Chooses the version for a missing replica, which is normally the desired version. But until the desired
 * version has passed its trial period, the replica of a dead node restarts in its old version. A bad update
 * therefore costs no capacity, even if nodes die during the update. The old version never starts on data on which
 * a newer image has run.
 */
import { type CohortState, isAvailable, isOccupying, isServing, type PromiseRecord } from "../state.ts";
import { lastThatRan, mayFail, type FormerVersion } from "../versions/versions.ts";
import { hasNewerData } from "../versions/newer-data.ts";
import { heldVolumesOf } from "../../../model/storage/guest.ts";
import { awardedHash } from "../../../model/deployment/spec-version.ts";

type Filled = Pick<FormerVersion, "template" | "templateHash">;
type Wanted = Pick<CohortState, "rollout" | "templateHash" | "spec">;

export interface Filling {
  readonly slots: readonly number[];
  readonly version: Filled;
  /** Set if the slots restart in the last working version: the lost replica of the first one. */
  readonly lost?: PromiseRecord;
}

/** Returns whether an award may use this template hash, for a slot that is not below a partition. */
export function isFilling(state: Wanted, templateHash: string): boolean {
  const isBack = mayFail(state.rollout) && lastThatRan(state.rollout)?.templateHash === templateHash;
  return isBack || templateHash === versionToFill(state).templateHash;
}

/**
 * Returns the slots to fill next and their common version.
 * - `isDecided`: the desired version has passed its trial period.
 * - `isStuck`: the last slots could not be scheduled.
 * - `isEmptied`: a node is prepared to run the desired version in the slot.
 * - `isBlocked`: the slot's data is on a lost node.
 */
export function nextFilling(
  state: CohortState,
  empty: readonly number[],
  {
    isDecided,
    isStuck = false,
    isEmptied,
    isBlocked,
  }: {
    readonly isBlocked: (slot: number) => boolean;
    readonly isDecided: boolean;
    readonly isStuck?: boolean;
    readonly isEmptied: (slot: number) => boolean;
  },
): Filling {
  const { strategy, partition = 0 } = state.spec.update ?? {};
  const paused = pausedVersionOf(state);
  const ahead = empty.filter(
    (slot) => paused !== undefined && slot >= partition && hasNewerData(state, paused, slot),
  );
  const missing = empty.filter((slot) => !ahead.includes(slot));
  if (ahead.length > 0 && (missing.length === 0 || ahead.some((slot) => !isBlocked(slot))))
    return { slots: ahead, version: { template: state.spec.template, templateHash: state.templateHash } };
  const { partitionHash: templateHash = state.templateHash } = state;
  const [below, template] = [missing.filter((slot) => slot < partition), state.templates.get(templateHash)];
  const isSplit = templateHash !== versionToFill(state).templateHash;
  if (isSplit && below.length > 0 && template !== undefined) {
    // A slot that waits for its data must not hold up the slots with the other version.
    const above = missing.filter((slot) => slot >= partition);
    if (above.length === 0 || below.some((slot) => !isBlocked(slot)))
      return { slots: below, version: { template, templateHash } };
    return { slots: above, version: versionToFill(state) };
  }
  const version = versionToFill(state);
  const repair = isDecided
    ? undefined
    : repairOf(
        state,
        missing.filter((slot) => !isEmptied(slot)),
      );
  if (strategy !== "recreate") {
    // A repair that fits nowhere must not hold up a prepared slot.
    const prepared = repair !== undefined && isStuck ? missing.filter(isEmptied) : [];
    return prepared.length > 0 ? { slots: prepared, version } : (repair ?? { slots: missing, version });
  }
  const occupying = [...state.promises.values()].filter(isOccupying);
  if (occupying.length === 0 && repair?.slots.length === missing.length) return repair;
  const waits = occupying.some((one) => awardedHash(one.templateHash) !== version.templateHash);
  if (!waits || state.rollout?.isPaused === true) return { slots: missing, version };
  // The old version keeps running until a node has the new images, and fails over until then.
  const old = lastThatRan(state.rollout);
  const isRunning = occupying.some((one) => isServing(one) && one.templateHash === old?.templateHash);
  return (isRunning ? repair : undefined) ?? { slots: [], version };
}

/** Returns the slots that have lost a replica of the last working version, and can restart in that version. */
function repairOf(state: CohortState, missing: readonly number[]): Filling | undefined {
  const { template, update: { strategy, partition = 0 } = {} } = state.spec;
  const back = mayFail(state.rollout) ? lastThatRan(state.rollout) : undefined;
  if (back === undefined || strategy === "manual" || partition > 0 || back.template.restart === "never")
    return undefined;
  // A failover must not convert the volumes between plain and replicated.
  if (back.template.copies !== template.copies) return undefined;
  if (heldVolumesOf(back.template).join() !== heldVolumesOf(template).join()) return undefined;
  const successors = new Set(state.replacements.values());
  // Find each slot's previous version from the promise that broke when its node died. New slots have no
  // promise, and completed replicas are skipped, so both get the desired version.
  const held = new Map(
    [...state.promises.values()]
      .filter(({ phase }) => phase !== "completed")
      .map((one) => [one.replica, one]),
  );
  const all = missing
    .flatMap((slot) => (successors.has(slot) ? [] : (held.get(slot) ?? [])))
    .filter((one) => one.templateHash === back.templateHash && !wasReplaced(state, one))
    .filter(({ replica }) => !hasNewerData(state, back, replica));
  const [lost] = all;
  return lost && { slots: all.map(({ replica }) => replica), version: back, lost };
}

/** A broken promise stays for as long as its node is away, and so may outlive its replacement. */
function wasReplaced({ history }: CohortState, { id, replica }: PromiseRecord): boolean {
  const last = history.findLast(
    (one) => one.promise === id || (one.replica === replica && one.kind === "promised"),
  );
  return last !== undefined && last.promise !== id;
}

/** Returns the state with the version that would replace this replica after the loss of its node. */
export function withFailoverVersion(state: CohortState, promise: PromiseRecord): CohortState {
  if (promise.templateHash === state.templateHash) return state;
  const promises = new Map(state.promises).set(promise.id, { ...promise, stage: "broken" });
  const { template, templateHash } = nextFilling({ ...state, promises }, [promise.replica], {
    // A ready replica of the desired version may pass its trial period at any time.
    isDecided: promises.values().some((one) => one.templateHash === state.templateHash && isAvailable(one)),
    isBlocked: () => false,
    isEmptied: () => false,
  }).version;
  return { ...state, templateHash, spec: { ...state.spec, template } };
}

/** Returns the desired version or, while an update is paused, the last version that ran. */
function versionToFill(state: Wanted): Filled {
  return pausedVersionOf(state) ?? { template: state.spec.template, templateHash: state.templateHash };
}

function pausedVersionOf({ rollout }: Wanted): FormerVersion | undefined {
  return rollout?.isPaused === true && rollout.isUnderWay ? lastThatRan(rollout) : undefined;
}
