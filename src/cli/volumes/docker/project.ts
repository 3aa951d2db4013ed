/** Reads a Compose project for `volume import -f` and `volume export -f`. */
import { readdirSync } from "node:fs";
import type { MusterClient } from "../../../client/muster-client.ts";
import type { Composed } from "../../../manifest/compose/compose.ts";
import { diskHost } from "../../../manifest/compose/files/disk.ts";
import { isKnown } from "../../../model/deployment/listed-deployment.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { isHolder } from "../../../model/storage/held-volumes.ts";
import { errorCode } from "../../../model/error-message.ts";
import type { NodeId } from "../../../model/ids.ts";
import { isSharedVolume, keptVolumesOf } from "../../../model/storage/volumes.ts";
import { readFiles, type FileFlags } from "../../deployments/apply/file-flags.ts";
import type { CliContext } from "../../terminal/console.ts";
import { usageFailure } from "../../terminal/failure.ts";

export interface Project extends Pick<
  Composed,
  "specs" | "folders" | "projectFolder" | "dockerProject" | "namedVolumes"
> {
  readonly namespace: string;
  /** The Compose files, as the user named them. */
  readonly files: readonly string[];
}

/** `namespace` is undefined if the user did not choose one. */
export async function readProject(
  flags: FileFlags,
  namespace: string | undefined,
  context: CliContext,
): Promise<Project> {
  // The notes are about the services, and the apply prints them.
  const { composed } = await readFiles({ ...flags, foldersAsVolumes: true, json: true }, namespace, context);
  if (composed === undefined)
    throw usageFailure("-f names no Compose file", "name a Compose file, or name one volume and a path");
  const { specs, folders, projectFolder, dockerProject, namedVolumes, project } = composed;
  return {
    namespace: project.split("/")[0] ?? "",
    files: flags.file,
    specs,
    folders,
    projectFolder,
    dockerProject,
    // A top-level entry with a folder's name only has the settings of that folder's volume.
    namedVolumes: namedVolumes.filter(({ volume }) => !folders.some((one) => one.volume === volume)),
  };
}

export interface StoredVolumes {
  /** A node of each of the project's volumes that the fleet has, by the volume's name. */
  readonly nodes: ReadonlyMap<string, NodeId>;
  /** The services' anonymous volumes, as `NAMESPACE/SERVICE/VOLUME`. */
  readonly anonymous: readonly string[];
  /** The names of the nodes that did not respond. */
  readonly unreachable: readonly string[];
}

export async function findStored(
  client: MusterClient,
  { namespace, specs }: Project,
): Promise<StoredVolumes> {
  const { nodes, unreachable } = await client.allVolumes();
  // A service with x-muster-copies owns its named volumes.
  const owned = new Set(specs.flatMap(keptVolumesOf).map(({ name, volume }) => `${name}/${volume}`));
  const entries = nodes.flatMap(({ node, volumes }) =>
    volumes
      .filter((one) => one.namespace === namespace)
      .filter((one) => isSharedVolume(one) || owned.has(`${one.name}/${one.volume}`))
      .map(({ volume }) => [volume, node] as const),
  );
  const anonymous = nodes
    .flatMap(({ volumes }) => volumes)
    .filter((one) => one.namespace === namespace && specs.some(({ name }) => name === one.name))
    .flatMap(({ name, volume }) => (/^own-.*\.\d+$/.test(volume) ? `${namespace}/${name}/${volume}` : []));
  return { nodes: new Map(entries), anonymous: [...new Set(anonymous)], unreachable };
}

/** Returns the specs of the namespace's deployments that have containers. */
export async function findRunning(
  client: MusterClient,
  namespace: string,
): Promise<readonly DeploymentSpec[]> {
  return (await client.deployments(namespace))
    .filter(isKnown)
    .filter((view) => !isHolder(view) && view.replicas.some(({ phase }) => phase !== "completed"))
    .map(({ spec }) => spec);
}

/** Returns whether the path is a folder with entries. A folder that the user cannot read may have some. */
export function hasEntries(path: string): boolean {
  try {
    return readdirSync(path).length > 0;
  } catch (error) {
    return errorCode(error) !== "ENOENT" && errorCode(error) !== "ENOTDIR";
  }
}

/** Like `hasEntries`, but ignores placeholders such as `.gitkeep`. */
export function hasData(path: string): boolean {
  return hasEntries(path) && !diskHost({}).isEmpty(path);
}
