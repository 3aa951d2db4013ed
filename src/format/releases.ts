/** Texts about releases, for the CLI and the dashboards. */
import type { ApplicationKey, GitCommit, Release } from "../model/deployment/release.ts";
import { shortList } from "../model/short-list.ts";
import { formatName, isHolderName } from "./volume-names.ts";

export function formatOutcome({ outcome, cause, author, undoTo, undoneBy }: Release): string {
  if (author === undefined) return "applied before the history began";
  const undo =
    undoTo === undefined ? "" : undoTo === 0 ? "undo of the installation, " : `undo to ${undoTo}, `;
  const undone = undoneBy === undefined ? "" : `; undone by ${undoneBy}`;
  return `${undo}${outcome.replace("-", " ")}${cause === undefined ? "" : `: ${cause}`}${undone}`;
}

/** Returns lines such as `changed web, worker: image, env.POOL_SIZE`. Equal changes share a line. */
export function formatChanges({ changes }: Release, max = Infinity): readonly string[] {
  return [...Map.groupBy(changes, ({ action, fields }) => JSON.stringify([action, fields])).values()].flatMap(
    (same) =>
      same.slice(0, 1).map(({ action, fields }) => {
        const names = shortList(
          same
            .map(({ name }) => name)
            .toSorted((a, b) => Number(isHolderName(a)) - Number(isHolderName(b)))
            .map(formatName),
          max,
        );
        return `${action}d ${names}${fields.length === 0 ? "" : `: ${shortList(fields, max)}`}`;
      }),
  );
}

export function formatCommit(commit: GitCommit | undefined): string {
  return commit === undefined ? "-" : `${commit.id.slice(0, 7)}${commit.isDirty === true ? "-dirty" : ""}`;
}

export function releaseCommand(verb: "history" | "undo", { namespace, application }: ApplicationKey): string {
  return `muster rollout ${verb} --application ${application} -n ${namespace}`;
}
