/** Texts about releases, for the CLI and the dashboards. */
import type { ApplicationKey, GitCommit, Release } from "../model/deployment/release.ts";

export function formatOutcome({ outcome, cause, author, undoTo, undoneBy }: Release): string {
  if (author === undefined) return "applied before the history began";
  const undo =
    undoTo === undefined ? "" : undoTo === 0 ? "undo of the installation, " : `undo to ${undoTo}, `;
  const undone = undoneBy === undefined ? "" : `; undone by ${undoneBy}`;
  return `${undo}${outcome.replace("-", " ")}${cause === undefined ? "" : `: ${cause}`}${undone}`;
}

export function formatCommit(commit: GitCommit | undefined): string {
  return commit === undefined ? "-" : `${commit.id.slice(0, 7)}${commit.isDirty === true ? "-dirty" : ""}`;
}

export function releaseCommand(verb: "history" | "undo", { namespace, application }: ApplicationKey): string {
  return `muster rollout ${verb} --application ${application} -n ${namespace}`;
}
