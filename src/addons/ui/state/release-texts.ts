/** The texts about releases that both dashboards show. The texts are not sanitized. */
import { formatCommit } from "../../../format/releases.ts";
import { shortList } from "../../../model/short-list.ts";
import type { Release, UndoPlan } from "../../../model/deployment/release.ts";
import type { SelfView } from "../../../model/permissions/caller.ts";

/** The watch does not include releases, so an open history is polled. */
export const releasesEveryMs = 3_000;

export const noReleasesText =
  "No release is recorded yet. The next apply that changes the application records one.";

export function formatReleaseDetails({ commit, changed }: Release): readonly string[] {
  return [
    ...(commit === undefined ? [] : [`commit ${formatCommit(commit)} ${commit.subject ?? ""}`]),
    ...(changed.length === 0 ? [] : [`changed ${shortList(changed, 8)}`]),
  ];
}

/** Returns the words after "return", such as `shop to release 3`. */
export function formatUndoTarget({ application, to }: UndoPlan): string {
  return `${application} to ${to === 0 ? "the state before its first release" : `release ${to}`}`;
}

export function formatUndoAuthor({ caller, role }: SelfView): string {
  return `The undo is recorded as a new release by ${caller} (${role}). Volumes keep their data.`;
}
