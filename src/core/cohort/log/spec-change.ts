/** Replaces the desired spec: chooses its slots and records the previous version. */
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { keepsData } from "../../../model/deployment/template.ts";
import { isStopped } from "../../../model/deployment/replica-count.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { isAvailableIn, slotsWithout, type Draft } from "./draft.ts";
import { applyDependencies } from "../dependencies.ts";
import { slotsThatRan } from "../versions/past-runs.ts";
import { closedFor } from "../slots.ts";
import { isOccupying, isServing, type PromiseRecord } from "../state.ts";
import {
  boundedVersions,
  type FormerVersion,
  type Rollout,
  type VersionFailure,
} from "../versions/versions.ts";
import { aroundCopies, bindSlots, unbindSlots } from "../storage/spec-rules.ts";
import { firstUpdatedSlot } from "../../../model/deployment/update-policy.ts";
import { isOutdated } from "../versions/kept-versions.ts";
import { keepRoutes } from "../versions/port-routes.ts";

/**
 * Time that a restarted replica must run before it counts as healthy when choosing which replicas to remove.
 */
const steadyMs = 5 * 60_000;

/** Options for a spec change. */
export interface SpecChange {
  readonly keepsRunning?: boolean;
  /** Keep the current version in the version history. */
  readonly keepsVersion?: boolean;
  /** Resume a paused update. */
  readonly resumes?: boolean;
  /** The failure that causes the current version to be replaced. */
  readonly failure?: VersionFailure;
}

export function changeSpec(
  draft: Draft,
  spec: DeploymentSpec,
  templateHash: string,
  change: SpecChange = {},
): void {
  const before = draft.spec.replicas;
  const isSameTemplate = templateHash === draft.templateHash;
  const isSameRun = isSameTemplate && spec.replicas === before;
  const hasMoved = draft.closed.size > 0 || draft.replacements.size > 0;
  if (!isSameRun && (change.keepsRunning === true || hasMoved)) {
    // Peers in a subdomain know each other by number, so the highest numbers go first, ready or not.
    const rankOf =
      (spec.template.subdomain ?? spec.ordinals) === undefined
        ? preference(draft, spec, templateHash)
        : () => 0;
    draft.closed = closedFor(draft, spec.replicas, rankOf);
    draft.replacements = new Map();
  }
  const isKept = change.keepsVersion === true || change.failure !== undefined || draft.rollout !== undefined;
  if (!isSameTemplate && isKept)
    draft.rollout = {
      ...rolloutOf(draft, templateHash, change),
      ...omitUndefined({ aroundCopies: aroundCopies(draft, spec) }),
    };
  if (!isSameTemplate) keepRoutes(draft);
  followPartition(draft, spec, templateHash);
  bindSlots(draft, spec);
  unbindSlots(draft, spec);
  applyDependencies(draft, spec);
  draft.spec = spec;
  draft.templateHash = templateHash;
  draft.specVersion += 1;
  const empty = slotsWithout(draft, isOccupying);
  const more = Math.max(0, spec.replicas - before);
  draft.emptyOtherwise = isSameTemplate ? Math.min(empty, draft.emptyOtherwise + more) : empty;
}

/** A policy that keeps versions takes the place of a pause. Lowering a partition continues the rollout. */
function followPartition(draft: Draft, spec: DeploymentSpec, templateHash: string): void {
  const before = firstUpdatedSlot(draft.spec.update);
  if (draft.rollout === undefined || before === firstUpdatedSlot(spec.update)) return;
  const { isPaused: _isPaused, ...resumed } = draft.rollout;
  if (before === 0) draft.rollout = resumed;
  else if (draft.promises.values().some((one) => isOutdated({ spec, templateHash }, one)))
    draft.rollout = { ...draft.rollout, isUnderWay: true };
}

/**
 * Marks the deployment as deleting, so that no more replicas start. The leader then releases the running
 * replicas.
 */
export function beginDeletion(draft: Draft): void {
  draft.status = "deleting";
  draft.charterVersion += 1;
  draft.unplaced = { key: "", reasons: [] };
  draft.awaits = {};
  draft.awaitedVersions = {};
  draft.heldUpdate = undefined;
  draft.replacements = new Map();
}

/**
 * Returns a function that ranks slots for scaling down, where lower ranks are kept. Slots with a healthy
 * replica come first. If the template changes, replicas that already run the new template come before the
 * others.
 */
function preference(draft: Draft, spec: DeploymentSpec, templateHash: string): (slot: number) => number {
  // Replicas with volume data keep the lowest slots, because the software in them typically numbers its data
  // from 0.
  if (keepsData(spec.template)) return () => 0;
  const steady = new Map(
    [...draft.promises.values()]
      .filter((one) => isAvailableIn(draft, one) && !isRestartedSince(one, draft.atMs - steadyMs))
      .map((one) => [one.replica, one.templateHash] as const),
  );
  // Prefer replicas by template only when the template changes, as in a rollback. Scaling during an update
  // must not prefer the new replicas, which may still fail.
  const isBack = templateHash !== draft.templateHash;
  return (slot) => {
    const hash = steady.get(slot);
    if (hash === undefined) return 2;
    return isBack && hash !== templateHash ? 1 : 0;
  };
}

/**
 * Returns whether the replica restarted after `atMs`. A crash-looping replica is also `running` from time to
 * time.
 */
function isRestartedSince({ phase, restarts, sinceMs }: PromiseRecord, atMs: number): boolean {
  return phase === "running" && restarts > 0 && sinceMs > atMs;
}

/**
 * Returns the rollout record of the deployment's first version. That version counts as working, and so as a
 * rollback target, if at least half of the replicas have run it and no other version serves. The replicas
 * need not be running now, because users often apply a new version just after something has gone wrong.
 */
export function firstRollout(draft: Draft): Rollout {
  const ran = slotsThatRan(draft.base.history, draft.atMs);
  return {
    version: 1,
    declaredMs: draft.base.declaredMs,
    isUnderWay: draft.isUntried || !isFullyRolledOut(draft, ran),
    former: [],
  };
}

/** Returns whether only the desired template serves, and runs or has run in at least half of the slots. */
function isFullyRolledOut(draft: Draft, ran: ReadonlySet<number> = new Set()): boolean {
  const serving = [...draft.promises.values()].filter(isServing);
  const running = serving.filter((one) => isAvailableIn(draft, one)).map(({ replica }) => replica);
  const isAlone = serving.every(({ templateHash }) => templateHash === draft.templateHash);
  return isAlone && 2 * new Set([...ran, ...running]).size >= draft.spec.replicas;
}

/** Returns whether a replica fits nowhere, needs a change, has exited, or runs without being ready. */
function hasTrouble({ unplaced, promises }: Draft): boolean {
  const isUnwell = ({ phase, ready, exitCode, containers }: PromiseRecord): boolean =>
    exitCode !== undefined || (phase === "running" && !ready) || containers.some((one) => one.needsChange);
  return unplaced.key !== "" || promises.values().filter(isServing).some(isUnwell);
}

function rolloutOf(draft: Draft, templateHash: string, { failure, resumes }: SpecChange): Rollout {
  const before = draft.rollout ?? firstRollout(draft);
  const { version, declaredMs, isUnderWay, isPaused } = before;
  const failed = failure ?? before.failure;
  const hasFailed = failed?.templateHash === draft.templateHash;
  // A user may apply the next version after this one has passed its trial, but before it has settled.
  const hasPassed = !draft.isUntried && isFullyRolledOut(draft);
  const isPresumed = before.isRecovered === true && !hasTrouble(draft);
  const hasRun = !isUnderWay || before.hasRun === true || isPresumed || hasPassed;
  const { missing, ...template } = draft.spec.template;
  // A version that could not start without what it lacked is no target for a rollback.
  const isIncomplete = missing !== undefined && isStopped(draft.spec);
  const about = {
    version,
    declaredMs,
    templateHash: draft.templateHash,
    template,
    ...omitUndefined({ exposure: draft.spec.exposure }),
  };
  const gone: FormerVersion = hasFailed
    ? { ...about, outcome: "failed", cause: failed.cause }
    : { ...about, outcome: hasRun ? "ran" : "replaced" };
  const next = before.former.find((one) => one.templateHash === templateHash);
  const former = before.former.filter((one) => one !== next);
  return {
    version: draft.specVersion + 1,
    declaredMs: draft.atMs,
    isUnderWay: true,
    ...(next?.outcome === "ran" ? { hasRun: true } : {}),
    // A pause caused by a failure does not carry over, because the next version is the fix.
    ...(isPaused === true && !hasFailed && resumes !== true ? { isPaused } : {}),
    ...omitUndefined({ failure }),
    former: boundedVersions(isIncomplete ? former : [...former, gone]),
  };
}
