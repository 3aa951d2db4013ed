/** Finds the directories in which Docker has a project's data, and checks that none is in use or left behind. */
import { existsSync, realpathSync } from "node:fs";
import { basename, relative } from "node:path";
import { CommandFailure } from "../../../client/failures.ts";
import { joined } from "../../../format/counting.ts";
import { shellWord } from "../../../format/shell-quote.ts";
import { volumeNameOf } from "../../../manifest/compose/volumes/mount-lists.ts";
import { labelOf } from "../../../model/deployment/dns-label.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { mainContainer } from "../../../model/deployment/template.ts";
import type { NodeId } from "../../../model/ids.ts";
import { tyingBindsOf } from "../../../model/storage/replica-data.ts";
import type { DeploymentView } from "../../../model/views.ts";
import { composeLabels, copyAdvice, type DockerContainer, type DockerVolume } from "./docker.ts";
import { hasData, hasEntries, type Project } from "./project.ts";

export interface Directory {
  /** The volume that gets the files. */
  readonly volume: string;
  readonly path: string;
  /** The source's name in messages. */
  readonly label: string;
}

export interface DockerState {
  readonly volumes: readonly DockerVolume[];
  readonly containers: readonly DockerContainer[];
}

const conflict = (message: string, next: string) => new CommandFailure({ code: "conflict", message, next });
const projectOf = ({ Config }: DockerContainer) => Config.Labels[composeLabels.project];
export const folderLabel = (path: string): string => relative(".", path).replace(/^(?!\.\.\/)/, "./");

/** Returns the named volumes that Docker has, and the folders that exist. */
export function findDirectories(project: Project, docker: DockerState): readonly Directory[] {
  const volumes = project.namedVolumes.flatMap(({ dockerName, volume }) => {
    const found = docker.volumes.find(({ Name }) => Name === dockerName);
    return found === undefined
      ? []
      : { volume, path: directoryOf(found), label: `Docker's volume ${dockerName}` };
  });
  refuseOtherInvocation(project, docker.containers);
  refuseOtherProjectName(project, docker);
  const folders = project.folders
    .filter(({ path }) => existsSync(path) || hasEntries(path))
    .map(({ volume, path }) => ({ volume, path, label: folderLabel(path) }));
  return [...volumes, ...folders];
}

/** Docker mounts a volume with a driver or options only while a container runs. */
export function directoryOf({ Name, Driver, Options, Mountpoint }: DockerVolume): string {
  if (Driver !== "local" || "device" in Options)
    throw conflict(`Docker's volume ${Name} is not a directory on this computer`, copyAdvice);
  return Mountpoint;
}

/** The containers show whether Compose ran with `-p` or with further files, and therefore on other data. */
function refuseOtherInvocation(
  { dockerProject, files }: Project,
  containers: readonly DockerContainer[],
): void {
  const given = files.map(realPath);
  const filesOf = ({ Config }: DockerContainer): readonly string[] =>
    (Config.Labels[composeLabels.files] ?? "").split(",").filter(existsSync).map(realPath);
  const related = containers.filter((one) => filesOf(one).some((file) => given.includes(file)));
  const own = related.filter((one) => projectOf(one) === dockerProject);
  const [other] = own.length === 0 ? related.flatMap((one) => projectOf(one) ?? []) : [];
  if (other !== undefined)
    throw conflict(
      `Docker runs these files as the project ${other}, not as ${dockerProject}`,
      nameAdvice(other),
    );
  const further = own.flatMap(filesOf).find((file) => !given.includes(file));
  if (further !== undefined)
    throw conflict(
      `Docker runs the project with the further file ${further}, which may mount other data`,
      `add -f ${shellWord(further)}`,
    );
}

const nameAdvice = (name: string): string => `add COMPOSE_PROJECT_NAME=${shellWord(name)} to .env`;

/** After `docker compose -p NAME down`, only the volumes show the name. */
function refuseOtherProjectName({ dockerProject, namedVolumes }: Project, docker: DockerState): void {
  const own = namedVolumes.filter(({ key, dockerName }) => dockerName === `${dockerProject}_${key}`);
  const names = new Set(docker.volumes.map(({ Name }) => Name));
  if (own.length === 0 || own.some(({ dockerName }) => names.has(dockerName))) return;
  const others = [...new Set(docker.volumes.flatMap(({ Labels }) => Labels[composeLabels.project] ?? []))]
    .filter((other) => own.some(({ key }) => names.has(`${other}_${key}`)))
    .toSorted();
  if (others.length > 0)
    throw conflict(
      `Docker has no volume of the project ${dockerProject}, such as ${own[0]?.dockerName}, but has volumes with the same keys in ${joined(others)}`,
      `if the project has another name in Docker, ${nameAdvice(others[0] ?? "")}; to import only a folder, run muster volume import volume:NAME FOLDER`,
    );
}

function realPath(path: string): string {
  try {
    return realpathSync(path);
  } catch {
    return path;
  }
}

function contains(folder: string, path: string): boolean {
  return `${realPath(path)}/`.startsWith(`${realPath(folder)}/`);
}

/** Returns the containers that can write to a directory. A mount of `/` or a home, as of a file manager, does not count. */
export function writersOf(
  { path }: Pick<Directory, "path">,
  containers: readonly DockerContainer[],
  dockerProject: string,
): readonly DockerContainer[] {
  return containers.filter((container) =>
    container.Mounts.some(
      ({ Source, RW }) =>
        RW &&
        Source !== "" &&
        (contains(path, Source) || (projectOf(container) === dockerProject && contains(Source, path))),
    ),
  );
}

export function refuseRunningContainers(
  directories: readonly Omit<Directory, "volume">[],
  containers: readonly DockerContainer[],
  dockerProject: string,
): void {
  for (const directory of directories) {
    const running = writersOf(directory, containers, dockerProject).filter(({ State }) => State.Running);
    const names = running.map(({ Name }) => basename(Name));
    if (names.length > 0)
      throw conflict(
        `${directory.label} is in use by ${joined(names)}; nothing was changed`,
        running.every((one) => projectOf(one) === dockerProject)
          ? "run docker compose stop first"
          : `run docker stop ${names.join(" ")} first`,
      );
  }
}

/** `running` are the fleet's deployments with replicas, which may have the folders as bind mounts. */
export function refuseRunningReplicas(
  directories: readonly Directory[],
  running: readonly DeploymentSpec[],
): void {
  for (const { path, label } of directories) {
    const user = running.find((spec) => writtenPathsOf(spec).some((source) => contains(path, source)));
    if (user !== undefined)
      throw conflict(
        `${label} is in use by ${user.namespace}/${user.name}; nothing was changed`,
        `run muster stop --all --wait -n ${user.namespace} first`,
      );
  }
}

/** Each machine has its own folder at a path, and only the machine that ran the service has the data in it. */
export function refuseOtherMachine(
  { folders }: Project,
  views: readonly DeploymentView[],
  local: NodeId,
): void {
  for (const { path } of folders)
    for (const { namespace, name, spec, homes = [] } of views) {
      const isBound = tyingBindsOf(spec).some(({ source }) => contains(path, source));
      if (!isBound || homes.length === 0 || homes.some(({ node }) => node === local)) continue;
      const machines = joined([...new Set(homes.map(({ nodeName }) => nodeName))]);
      throw conflict(
        `${namespace}/${name} has its data in ${folderLabel(path)} on ${machines}, not on this machine; nothing was changed`,
        `run this command on ${machines}; to import this machine's folder anyway, name the volume and the folder instead of -f`,
      );
    }
}

function writtenPathsOf({ template }: DeploymentSpec): readonly string[] {
  return mainContainer(template).mounts.flatMap((mount) =>
    mount.kind === "bind" && !mount.readOnly ? mount.source : [],
  );
}

/** Refuses a volume with files that a container of the project has, and that the files do not name. */
export function refuseUnnamedVolumes(
  { dockerProject, namedVolumes }: Project,
  { containers, volumes }: DockerState,
): void {
  const unnamed = volumes.filter(
    ({ Name, Options }) =>
      !("device" in Options) && !namedVolumes.some(({ dockerName }) => dockerName === Name),
  );
  for (const { Config, Mounts } of containers.filter((one) => projectOf(one) === dockerProject))
    for (const { Name, Destination } of Mounts) {
      const service = Config.Labels[composeLabels.service] ?? "";
      const key = volumeNameOf(`${service}-${Destination}`);
      if (unnamed.some((one) => one.Name === Name && hasEntries(one.Mountpoint)))
        throw conflict(
          `${service} has files in ${Destination}, in a volume that the Compose file does not name; nothing was changed`,
          `to import them, add "${key}:${Destination}" to the volumes of ${service}, and "${key}: { name: ${Name} }" to the top-level volumes; to leave them behind, run docker compose rm ${shellWord(service)}`,
        );
    }
}

/** Refuses if a container wrote to another folder than the files name, as when this shell lacks a variable. */
export function refuseOtherFolders(
  { dockerProject, specs, folders }: Project,
  containers: readonly DockerContainer[],
): void {
  for (const { Config, Mounts } of containers.filter((one) => projectOf(one) === dockerProject)) {
    const service = Config.Labels[composeLabels.service] ?? "";
    const spec = specs.find(({ name }) => name === labelOf(service));
    for (const mount of spec === undefined ? [] : mainContainer(spec.template).mounts) {
      const used = Mounts.find((one) => one.Type === "bind" && one.RW && one.Destination === mount.target);
      if (used === undefined || !hasData(used.Source)) continue;
      const folder = folders.find(({ volume }) => mount.kind === "volume" && volume === mount.volume);
      const path = mount.kind === "bind" ? mount.source : folder?.path;
      if (path === undefined || !contains(path, used.Source))
        throw conflict(
          `${service} has its files of ${mount.target} in ${used.Source}, which the given files do not mount there; nothing was changed`,
          `run this command in the folder and with the variables that Docker Compose had; to leave the files behind, run docker compose rm ${shellWord(service)}`,
        );
    }
  }
}
