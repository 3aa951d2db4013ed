/**
 * Ordering within one apply: an update waits for exactly the versions of its dependencies that were applied
 * with it.
 */
import { causeText, type Cause } from "../causes/cause.ts";
import type { DeploymentName } from "../ids.ts";
import { isReached, type DependencyCondition, type DependencyStatus } from "./start-order.ts";
import { omitUndefined } from "../omit-undefined.ts";

/** A dependency's version, as returned by the write that declared it. */
export interface AwaitedVersion {
  /** Empty if the version has not been declared yet. */
  readonly templateHash: string;
  /**
   * The write's log position. Anything that the dependency's cohort reported before this position is about
   * an earlier version, even if the hash is the same.
   */
  readonly epoch: number;
  readonly index: number;
}

export type AwaitedVersions = Readonly<Record<DeploymentName, AwaitedVersion>>;

export const undeclaredVersion: AwaitedVersion = { templateHash: "", epoch: 0, index: 0 };

/** Ordering options that accompany a declaration. */
export interface DeclaredOrder {
  /**
   * Versions of the deployments in `after`. The new version starts only once all of the listed versions have
   * reached their conditions.
   */
  readonly afterVersions?: AwaitedVersions;
  /** Replaces the replicas even if the template is unchanged, so that a job runs again. */
  readonly runsAgain?: true;
}

export function orderOf({ afterVersions, runsAgain }: DeclaredOrder): DeclaredOrder {
  return {
    ...(afterVersions === undefined || Object.keys(afterVersions).length === 0 ? {} : { afterVersions }),
    ...omitUndefined({ runsAgain }),
  };
}

export function hasOrder(declared: DeclaredOrder): boolean {
  return Object.keys(orderOf(declared)).length > 0;
}

export function isSameAwaited(one: AwaitedVersion | undefined, other: AwaitedVersion | undefined): boolean {
  return (
    one?.templateHash === other?.templateHash && one?.epoch === other?.epoch && one?.index === other?.index
  );
}

/**
 * The states of a deployment's desired version. `idle`: none of its replicas has started, although another
 * version may be serving. `paused`: its update is paused. `stopped`: the replica count is 0.
 */
export const versionStandings = ["idle", "started", "ready", "ended", "failed", "paused", "stopped"] as const;

/** Maximum length of a cause in an endpoint list. */
export const listedCauseMax = 500;

/**
 * The status of a deployment's desired version. The leader publishes the status in the deployment's endpoint
 * list, to which dependent deployments subscribe.
 */
export interface ListedVersion {
  readonly templateHash: string;
  readonly standing: (typeof versionStandings)[number];
  /**
   * The log index of the last write. Because this field changes, every write republishes the endpoint list. A
   * dependent deployment can therefore tell when the list reflects the awaited write.
   */
  readonly writeIndex: number;
  /** The hash of an update that is itself waiting for other deployments. */
  readonly heldHash?: string;
  /**
   * The newest version that will never reach its condition. This is either the desired version, or a version
   * that was rolled back.
   */
  readonly failure?: { readonly templateHash: string; readonly cause: Cause };
}

/** The part of an endpoint list that matters to deployments waiting for a version. */
export interface ReportedVersion {
  readonly epoch: number;
  readonly index: number;
  readonly version?: ListedVersion;
}

export type Verdict =
  | { readonly kind: "reached" | "missing" }
  | { readonly kind: "waiting"; readonly blockedReason?: Cause }
  | {
      readonly kind: "failed";
      readonly reason: `dependency-${"failed" | "rolled-back" | "changed" | "ended" | "deleted" | "not-created"}`;
      readonly cause?: Cause;
    };

function isNoOlder({ epoch, index }: ReportedVersion, awaited: AwaitedVersion): boolean {
  return epoch === awaited.epoch ? index >= awaited.index : epoch > awaited.epoch;
}

/**
 * Evaluates a dependency of a held update. Only the exact awaited version of the dependency satisfies the
 * update.
 */
export function verdictOn(
  awaited: AwaitedVersion,
  condition: DependencyCondition,
  reported: ReportedVersion | "missing" | undefined,
): Verdict {
  if (reported === "missing" || awaited.templateHash === "") return { kind: "missing" };
  if (reported?.version === undefined || !isNoOlder(reported, awaited)) return { kind: "waiting" };
  const { templateHash, standing, heldHash, failure } = reported.version;
  if (heldHash === awaited.templateHash) return { kind: "waiting" };
  const isWanted = templateHash === awaited.templateHash;
  if (failure?.templateHash === awaited.templateHash)
    return {
      kind: "failed",
      reason: isWanted ? "dependency-failed" : "dependency-rolled-back",
      cause: failure.cause,
    };
  if (!isWanted) return { kind: "failed", reason: "dependency-changed" };
  if (standing === "paused") return { kind: "waiting", blockedReason: causeText("is-paused") };
  if (standing === "stopped") return { kind: "waiting", blockedReason: causeText("is-stopped") };
  if (isReached(condition, standing)) return { kind: "reached" };
  if (standing === "failed" || standing === "ended")
    return { kind: "failed", reason: `dependency-${standing}` };
  return { kind: "waiting" };
}

/**
 * Evaluates a dependency of a deployment that has never started. Unlike `verdictOn`, also accepts a later
 * version of the dependency, because the waiting deployment has no previous version to fall back on.
 */
export function standingSince(
  awaited: AwaitedVersion,
  reported: ReportedVersion | "missing",
): DependencyStatus {
  if (reported === "missing" || awaited.templateHash === "") return "missing";
  const { version } = reported;
  if (version === undefined || !isNoOlder(reported, awaited) || version.heldHash !== undefined) return "idle";
  const { standing, failure, templateHash } = version;
  if (failure !== undefined && standing !== "failed") return "taken-back";
  if (failure !== undefined && failure.templateHash !== templateHash) return "taken-back";
  return standing === "paused" || standing === "stopped" ? "idle" : standing;
}
