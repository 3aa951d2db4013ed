/** The texts about releases that both dashboards show. The texts are not sanitized. */
import { formatChanges, formatCommit } from "../../../format/releases.ts";
import type { Release, UndoPlan } from "../../../model/deployment/release.ts";
import type { SelfView } from "../../../model/permissions/caller.ts";

/** The watch does not include releases, so an open history is polled. */
export const releasesEveryMs = 3_000;

/** `muster rollout history` prints all names. */
const namesMax = 12;

export const noReleasesText =
  "No release is recorded yet. The next apply that changes the application records one.";

export function formatReleaseDetails(release: Release): readonly string[] {
  const { commit } = release;
  return [
    ...(commit === undefined ? [] : [`commit ${formatCommit(commit)} ${commit.subject ?? ""}`]),
    ...formatChanges(release, namesMax),
  ];
}

/** Returns a sentence such as `Release 4 of shop (commit 15c39d7) is in progress.`, unless the release has ended. */
export function formatReleaseInProgress(release: Release, application: string): string | undefined {
  const { number, outcome, commit, undoTo } = release;
  if (outcome !== "in-progress" && outcome !== "incomplete") return undefined;
  const origin =
    undoTo !== undefined ? ` (undo to ${undoTo})` : commit && ` (commit ${formatCommit(commit)})`;
  return `Release ${number} of ${application}${origin ?? ""} is in progress.`;
}

/** Returns the words after "return", such as `shop to release 3`. */
export function formatUndoTarget({ application, to }: UndoPlan): string {
  return `${application} to ${to === 0 ? "the state before its first release" : `release ${to}`}`;
}

export function formatUndoAuthor({ caller, role }: SelfView): string {
  return `The undo is recorded as a new release by ${caller} (${role}). Volumes keep their data.`;
}
