/** Releases. One `apply` or undo of an application is one release, and a document holds the latest ones. */

export interface ApplicationKey {
  readonly namespace: string;
  readonly application: string;
}

export interface GitCommit {
  readonly id: string;
  readonly subject?: string | undefined;
  /** Tracked files had uncommitted changes. */
  readonly isDirty?: boolean | undefined;
}

/**
 * `incomplete`: the command is still writing, or was killed. `replaced`: another change came before the rollout
 * ended.
 */
export const releaseOutcomes = ["incomplete", "in-progress", "succeeded", "failed", "replaced"] as const;
export type ReleaseOutcome = (typeof releaseOutcomes)[number];

export interface Release {
  readonly number: number;
  readonly atMs: number;
  /** Absent from the entry that stands for the state before the first recorded release. */
  readonly author?: string | undefined;
  readonly commit?: GitCommit | undefined;
  readonly outcome: ReleaseOutcome;
  /** Names the part that failed. Contains no output of a container. */
  readonly cause?: string | undefined;
  /** For an undo: the release that it returns to, or 0 for the state before the first installation. */
  readonly undoTo?: number | undefined;
  readonly undoneBy?: number | undefined;
  /** The names of the deployments and Kubernetes objects that the release changed. */
  readonly changed: readonly string[];
  /** The details of each name in `changed`. */
  readonly changes: readonly ReleaseChange[];
}

export interface ReleaseChange {
  readonly name: string;
  /** An old stored release records a creation as `change`. */
  readonly action: "create" | "change" | "delete";
  /** The paths that `plan` prints, without values. Empty if none are recorded, and for a viewer of an object. */
  readonly fields: readonly string[];
  /** Set if the release gave the deployment another version. */
  readonly templateHash?: string | undefined;
}

export interface UndoPlan extends ApplicationKey {
  /** The newest release when the plan was made. */
  readonly from: number;
  readonly to: number;
  /** Empty if the application is already in the state of `to`. `text` follows the name: `returns to web:1`. */
  readonly steps: readonly { readonly name: string; readonly text: string }[];
  /** The changes that stay. `isBlocked` marks a service that cannot return, unlike a migration, which never does. */
  readonly kept: readonly {
    readonly name: string;
    readonly text: string;
    readonly isBlocked: boolean;
  }[];
}

/** Returns the last release that declared a version's template, not counting undos, with its change. */
export function releaseOfVersion(releases: readonly Release[], name: string, templateHash: string) {
  return releases
    .filter(({ undoTo }) => undoTo === undefined)
    .flatMap((release) => release.changes.map((change) => ({ release, change })))
    .findLast(({ change }) => change.name === name && change.templateHash === templateHash);
}

/** No Kubernetes object has a document with this prefix. */
export const releasesPrefix = "muster-releases:";

export function isReleaseHistory({ name }: { readonly name: string }): boolean {
  return name.startsWith(releasesPrefix);
}

/** The document that names the runs of a namespace's jobs whose data has since been replaced. */
export const outdatedRunsName = "muster-outdated-runs";

/** Returns whether `apply` keeps the document for itself, so that it is no object of the user's. */
export function isApplyRecord(key: { readonly name: string }): boolean {
  return isReleaseHistory(key) || key.name === outdatedRunsName;
}
