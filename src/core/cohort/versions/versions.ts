/**
 * A deployment's version history and the rollout status of its desired version. A version is a template that
 * was applied, numbered by the `specVersion` of that change.
 */
import type { Cause } from "../../../model/causes/cause.ts";
import { isCause } from "../../../model/causes/parse.ts";
import type { ReplicaTemplate } from "../../../model/deployment/spec.ts";
import type { VersionOutcome } from "../../../model/views.ts";
import type { Exposure } from "../../../model/network/reach.ts";

interface Version {
  readonly version: number;
  /** Wall clock when the version was applied. */
  readonly declaredMs: number;
}

export interface FormerVersion extends Version {
  readonly templateHash: string;
  readonly template: ReplicaTemplate;
  /** The spec's `exposure` when the version was replaced. */
  readonly exposure?: Exposure;
  readonly outcome: VersionOutcome;
  /** Reason why the version failed. */
  readonly cause?: Cause;
}

export interface VersionFailure {
  readonly version: number;
  readonly templateHash: string;
  readonly cause: Cause;
  /** The user has applied the version that the rollback restored, so the failure is not reported any more. */
  readonly isOver?: true;
}

/** Rollout status of the desired template. */
export interface Rollout extends Version {
  /** The settings from before `copies` was last added or removed, which a rollback restores. */
  readonly aroundCopies?: {
    readonly wasAvailable?: true;
    readonly storageBytes?: number;
    readonly syncEveryMs?: number;
    readonly verifyEveryMs?: number;
    readonly failover?: "fast";
  };
  /** The rollout is in progress: the replicas of this version have not all run for long enough. */
  readonly isUnderWay: boolean;
  /** The version has run before and is being restored. */
  readonly hasRun?: true;
  /** The version comes from a cohort record. Until its trial ends, it counts as working unless its replicas do not. */
  readonly isRecovered?: true;
  /** The rollout is paused. */
  readonly isPaused?: true;
  /**
   * This version's own failure, or the failure of the version that this one replaced in a rollback.
   */
  readonly failure?: VersionFailure;
  /** Earlier versions, oldest first. Never includes the desired template. */
  readonly former: readonly FormerVersion[];
}

/**
 * Limits on the version history: the number of versions, and the total characters of their templates as JSON.
 * The last version that ran is always kept.
 */
export const versionsMax = 10;
export const versionLengthMax = 512 * 1024;

export function lastThatRan(rollout: Rollout | undefined): FormerVersion | undefined {
  return rollout?.former.findLast(({ outcome }) => outcome === "ran");
}

/**
 * Returns whether the desired version can be rolled back automatically: an earlier version ran, and the
 * desired version is not itself the result of a rollback. The second condition prevents rollback loops.
 */
export function mayFail(rollout: Rollout | undefined): boolean {
  const isOpen = rollout?.isUnderWay === true && rollout.isPaused !== true && rollout.failure === undefined;
  return isOpen && lastThatRan(rollout) !== undefined;
}

/** Returns whether the desired version has failed by its requests, and stays. Its replicas may all be ready. */
export function hasFailedByTraffic(rollout: Rollout | undefined, templateHash: string): boolean {
  return rollout?.failure?.templateHash === templateHash && isCause(rollout.failure.cause, "requests-failed");
}

/** Returns whether this version is being restored because its successor failed. */
export function isReturn(rollout: Rollout | undefined, templateHash: string): boolean {
  return rollout?.failure !== undefined && rollout.failure.templateHash !== templateHash;
}

/** Trims the version history to its limits, oldest first. */
export function boundedVersions(former: readonly FormerVersion[]): readonly FormerVersion[] {
  const ran = former.findLast(({ outcome }) => outcome === "ran");
  let [count, length] = ran === undefined ? [0, 0] : [1, lengthOf(ran)];
  const kept = new Set(ran === undefined ? [] : [ran]);
  for (const version of former.toReversed()) {
    if (version === ran) continue;
    count += 1;
    length += lengthOf(version);
    if (count > versionsMax || length > versionLengthMax) break;
    kept.add(version);
  }
  return former.filter((version) => kept.has(version));
}

function lengthOf({ template }: FormerVersion): number {
  return JSON.stringify(template).length;
}
