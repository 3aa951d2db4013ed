/** The notes of an undo that puts a service back on other data. */
import { switchedMounts } from "../../../applying/releases/switched-data.ts";
import { deploymentName, type DeploymentSpec } from "../../../model/deployment/spec.ts";
import { sanitize } from "../../../model/sanitize.ts";

/** Returns a note for each writable mount that has other data after the undo. */
export function switchedDataNotes(
  before: DeploymentSpec | undefined,
  after: DeploymentSpec | undefined,
): string[] {
  if (before === undefined || after === undefined) return [];
  return switchedMounts(before, after).map(({ target, from, to }) =>
    sanitize(
      `the undo mounts ${to} at ${target}, so ${deploymentName(after)} no longer sees the data in ${from}, which is kept; to go back to that data, apply the newer file, with --switch-data for a Compose project`,
    ),
  );
}
