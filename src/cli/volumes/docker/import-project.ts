/** `muster volume import -f`: copies the named volumes and the folders of a stopped Compose project into the fleet. */
import { CommandFailure } from "../../../client/failures.ts";
import { joined } from "../../../format/counting.ts";
import { shellWord } from "../../../format/shell-quote.ts";
import { relativePathHint } from "../../../manifest/compose/volumes/bind-sources.ts";
import { isKnown } from "../../../model/deployment/listed-deployment.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import type { NodeId } from "../../../model/ids.ts";
import { keptVolumesOf } from "../../../model/storage/volumes.ts";
import { importArchives, type ImportOptions, type ImportSource } from "../archives/import-archives.ts";
import { folderSource } from "../archives/sources.ts";
import { dataBindsOf } from "../../../model/storage/replica-data.ts";
import { refuseOmissions } from "../omitted-data.ts";
import { printNotes, type Invocation } from "../snapshots/progress.ts";
import { composeLabels, Docker, type DockerContainer, type DockerVolume } from "./docker.ts";
import { placeVolume } from "./placement.ts";
import { findRunning, findStored, hasData, hasEntries, type Project, type StoredVolumes } from "./project.ts";
import {
  findDirectories,
  folderLabel,
  refuseOtherFolders,
  refuseOtherMachine,
  refuseRunningContainers,
  refuseRunningReplicas,
  refuseUnnamedVolumes,
  writersOf,
  type Directory,
} from "./sources.ts";

export async function importProject(
  invocation: Invocation,
  project: Project,
  { node, isPartial, ...options }: ImportOptions & { readonly node?: NodeId; readonly isPartial: boolean },
): Promise<void> {
  const { client, context, flags } = invocation;
  const { namespace, dockerProject, namedVolumes, specs } = project;
  const nodes = await client.nodes();
  const local = context.remote === undefined ? nodes.find(({ self }) => self)?.id : undefined;
  if (local !== undefined)
    refuseOtherMachine(project, (await client.deployments(namespace)).filter(isKnown), local);
  const docker = await Docker.open(context, { isRequired: namedVolumes.length > 0 });
  const state = { volumes: (await docker?.volumes()) ?? [], containers: (await docker?.containers()) ?? [] };
  const stored = await findStored(client, project);
  // An empty folder of a fresh checkout must not replace the fleet's data.
  const directories = findDirectories(project, state).filter(
    ({ volume, path }) => !stored.nodes.has(volume) || hasData(path),
  );
  if (directories.length === 0) throw nothingToImport(project, docker !== undefined);
  const writersAmong = (containers: readonly DockerContainer[]): readonly DockerContainer[] =>
    directories.flatMap((directory) => writersOf(directory, containers, dockerProject));
  const hasVolumes = state.volumes.some(({ Name }) => namedVolumes.some((one) => one.dockerName === Name));
  if (hasVolumes || writersAmong(state.containers).length > 0) await docker?.checkOwners();
  refuseRunningContainers(directories, state.containers, dockerProject);
  const running = await findRunning(client, namespace);
  refuseRunningReplicas(directories, running);
  refuseUnnamedVolumes(project, state);
  refuseOtherFolders(project, state.containers);
  if (options.replace !== true) refuseExisting(namespace, directories, stored);
  refuseRunningUsers(namespace, directories, running);
  const omissions = [...bindOmissionsOf(project), ...unlistedVolumesOf(project, state.volumes)];
  refuseOmissions(omissions, isPartial);
  const facts = { specs, nodes, local, stored: stored.nodes };
  const startsOf = (containers: readonly DockerContainer[]): string =>
    writersAmong(containers)
      .map(({ Name, State }) => Name + State.StartedAt)
      .toSorted()
      .join();
  const checkStillStopped = async (): Promise<void> => {
    if (startsOf((await docker?.containers()) ?? []) !== startsOf(state.containers))
      throw new CommandFailure({
        code: "conflict",
        message: "a container of the project has started or changed meanwhile",
        next: "run docker compose stop, and import again",
      });
  };
  const sources: ImportSource[] = [];
  for (const { volume, path, label } of directories) {
    const { bytes, open } = await folderSource(path);
    sources.push({
      data: { namespace, volume },
      label,
      bytes,
      open: () => open().pipeThrough(new TransformStream({ flush: checkStillStopped })),
      ...(node === undefined ? placeVolume(volume, facts) : { node }),
    });
  }
  await printNotes(context, flags, [...absenceNotes(project, directories, stored), ...omissions]);
  // The restores of a first import would only note that no deployment mounts the volumes yet.
  await importArchives({ ...invocation, hidesNotes: stored.nodes.size === 0 }, sources, options);
}

function nothingToImport(
  { namedVolumes, folders, dockerProject }: Project,
  hasDocker: boolean,
): CommandFailure {
  const missing = [
    ...namedVolumes.map(({ dockerName }) => `Docker's volume ${dockerName}`),
    ...folders.map(({ path }) => folderLabel(path)),
  ];
  return new CommandFailure({
    code: "not-found",
    message:
      missing.length === 0
        ? `the project ${dockerProject} has no named volume and no folder to import`
        : `this computer has no data in ${joined(missing)}${hasDocker ? "" : ", and has no docker command"}`,
    next: "run this command on the Docker host, in the project's folder; a project without data needs only muster apply",
  });
}

function refuseExisting(namespace: string, directories: readonly Directory[], stored: StoredVolumes): void {
  const existing = directories.filter(({ volume }) => stored.nodes.has(volume));
  const other = directories.find((one) => !existing.includes(one));
  if (existing.length > 0)
    throw new CommandFailure({
      code: "already-exists",
      message: `the fleet already has ${joined(existing.map(({ volume }) => `${namespace}/volume:${volume}`))}; nothing was changed`,
      next: `--replace replaces that data with ${joined(existing.map(({ label }) => label))}, and keeps it as a snapshot${other === undefined ? "" : `; to import only ${other.label}, run muster volume import ${namespace}/volume:${other.volume} ${shellWord(other.path)}`}`,
    });
}

/** A service restarts after each volume, and would write to a mixture of old and new data. */
function refuseRunningUsers(
  namespace: string,
  directories: readonly Directory[],
  running: readonly DeploymentSpec[],
): void {
  const users = running.filter((spec) =>
    keptVolumesOf(spec).some(({ volume }) => directories.some((one) => one.volume === volume)),
  );
  if (directories.length > 1 && users.length > 0)
    throw new CommandFailure({
      code: "conflict",
      message: `${joined(users.map(({ name }) => name))} would run while only some of the volumes are replaced; nothing was changed`,
      next: `run muster stop --all --wait -n ${namespace} first, and muster apply afterwards`,
    });
}

/** Describes the project's volumes that have no data anywhere. */
function absenceNotes(project: Project, directories: readonly Directory[], stored: StoredVolumes): string[] {
  const isAbsent = ({ volume }: { readonly volume: string }): boolean =>
    !stored.nodes.has(volume) && !directories.some((one) => one.volume === volume);
  return [
    ...project.namedVolumes
      .filter(isAbsent)
      .map(
        ({ dockerName, volume }) =>
          `this computer has no Docker volume ${dockerName}, so ${volume} starts empty`,
      ),
    ...project.folders
      .filter(isAbsent)
      .map(({ path, volume }) => `${folderLabel(path)} does not exist, so ${volume} starts empty`),
  ];
}

function bindOmissionsOf(project: Project): string[] {
  return project.specs.flatMap((spec) =>
    dataBindsOf(spec.template)
      .map(({ source }) => source)
      .filter(hasEntries)
      .map(
        (path) =>
          `${path} is not imported, because ${spec.name} mounts it by its absolute path on the machine that runs it${relativePathHint(path, project.projectFolder) || `; to move it, mount a named volume there, and run muster volume import ${project.namespace}/volume:NAME ${shellWord(path)}`}`,
      ),
  );
}

/** Describes the project's volumes that are not in the files, such as those of an override file. */
function unlistedVolumesOf(
  { dockerProject, namedVolumes }: Project,
  volumes: readonly DockerVolume[],
): string[] {
  return volumes
    .filter(
      ({ Labels, Mountpoint }) => Labels[composeLabels.project] === dockerProject && hasEntries(Mountpoint),
    )
    .filter(({ Name }) => !namedVolumes.some(({ dockerName }) => dockerName === Name))
    .map(({ Name }) => `Docker's volume ${Name} is not imported, because the given files do not name it`);
}
