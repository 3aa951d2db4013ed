/** Checks the named volumes that would start empty, although Docker has data for them or the file expects some. */
import { labelOf } from "../../../model/deployment/dns-label.ts";
import { memberOf } from "../files/tree.ts";
import { isExternal, namedVolumesOf } from "./docker-names.ts";
import { volumeNameOf } from "./mount-lists.ts";
import type { FolderContext } from "./folder-context.ts";
import { volumesOf } from "./volume-rules.ts";

export function checkNamedVolumes(context: FolderContext): void {
  const { project, data, report, importCommand } = context;
  const dockerNames = new Map(namedVolumesOf(project).map(({ key, dockerName }) => [key, dockerName]));
  for (const [service, { value }] of project.services)
    for (const [key, from] of volumesOf(value)) {
      const volume = volumeNameOf(key);
      // Docker does not create an external volume, so the file relies on its data.
      const isRequired = isExternal(memberOf(memberOf(project.tree, "volumes"), key));
      if (!(isRequired || hasDockerData(dockerNames.get(key), context)) || data.exists(volume)) continue;
      if (isRequired) {
        const reason =
          data.unreachable.length > 0
            ? data.formatUnreachable()
            : `the fleet has no volume ${volume}: run ${importCommand} on the Docker host to copy it, or remove external to start empty`;
        context.block([labelOf(service)], from, `${key} is external, and ${reason}`);
      } else if (data.unreachable.length === 0) {
        const message = `${key} starts empty, but Docker on this computer has data for it; to copy that data, stop the services, and run ${importCommand} --replace`;
        report.about([service], () => report.remark(from.at, message, /^mounts/));
      }
    }
}

/** Looks only in Docker's default data directory, which only root can read. */
function hasDockerData(name: string | undefined, { composeHost: host, manager }: FolderContext): boolean {
  if (name === undefined || manager !== undefined) return false;
  const path = `/var/lib/docker/volumes/${name}/_data`;
  return host.stat(path) !== undefined && !host.isEmpty(path);
}
