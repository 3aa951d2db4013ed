/** An undo restores the earlier mounts, so it may put a service back on outdated data. */
import { deploymentName, type DeploymentSpec, type Mount } from "../../../model/deployment/spec.ts";
import { mainContainer } from "../../../model/deployment/template.ts";
import { sanitize } from "../../../model/sanitize.ts";

/** Returns a note for each writable mount that has other data after the undo. */
export function switchedDataNotes(
  before: DeploymentSpec | undefined,
  after: DeploymentSpec | undefined,
): string[] {
  if (before === undefined || after === undefined) return [];
  return mainContainer(after.template).mounts.flatMap((mount) => {
    const old = mainContainer(before.template).mounts.find(({ target }) => target === mount.target);
    const [from, to] = [old && writtenDataOf(old), writtenDataOf(mount)];
    if (from === undefined || to === undefined || from === to) return [];
    return sanitize(
      `the undo mounts ${to} at ${mount.target}, so ${deploymentName(after)} no longer sees the data in ${from}, which is kept; to go back to that data, apply the newer file, with --switch-data for a Compose project`,
    );
  });
}

function writtenDataOf(mount: Mount): string | undefined {
  if (mount.kind === "bind" && !mount.readOnly) return `the host path ${mount.source}`;
  return mount.kind === "volume" && !mount.readOnly ? `the volume ${mount.volume}` : undefined;
}
