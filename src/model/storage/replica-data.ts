/**
 * The one definition of a replica's data on its machine: local volumes, writable bind mounts, and the image's
 * `VOLUME` paths. An apply gives each such path a volume. A replica whose template lacks that mount keeps the
 * files in the same volume, and reports the path as `unnamedData`.
 */
import {
  deploymentName,
  type ContainerTemplate,
  type DeploymentSpec,
  type Mount,
  type ReplicaTemplate,
} from "../deployment/spec.ts";
import {
  allVolumeMountsOf,
  keepsData,
  mainContainer,
  portNeedsOf,
  volumeMountsOf,
  type VolumeMount,
} from "../deployment/template.ts";
import { isSystemPath } from "../container/system-paths.ts";
import { isWithin } from "../container/tree-path.ts";
import { mostPerNode } from "../scheduling/constraints.ts";
import { isGuest } from "./guest.ts";

export type BindMount = Extract<Mount, { kind: "bind" }>;

export type DataMount = BindMount | VolumeMount;

export type DataFields = Pick<DeploymentSpec, "template" | "update" | "place">;

/** A cohort's state or a deployment's view. */
export interface DataHolder {
  readonly spec: DataFields;
  readonly unnamedData?: readonly string[] | undefined;
}

/** The host paths that hold devices, sockets, the kernel's state or the machine's own settings. */
const systemSource =
  /^\/(dev|proc|sys|(var\/)?run(?!\/media\/)|lib\/modules|tmp\/\.X11-unix|etc\/(localtime|timezone|hosts|hostname|passwd|group|machine-id|ssl\/certs))(\/|$)|\.sock(et)?$/;

/** The names of configuration files and scripts. */
const configFile =
  /[^/]\.(conf|cfg|cnf|ini|json|ya?ml|toml|hcl|xml|properties|env|pem|key|crt|sql|sh|js|php|py|vcl|rules|types|template)$|\/(\.env|\.ht\w+|[A-Z]\w+file|crontab)$/;

/** Files and folders with such an extension in which programs keep data. */
const dataFile =
  /(acme|data|db|database|state|store|users?|cache|sessions?)\.(json|ya?ml|xml)$|\/(acme\.sh|wiki\.js)$/i;

/** The container paths whose files no program expects to find again. */
const disposableTrees = ["/dev", "/tmp", "/run", "/var/run", "/var/tmp", "/var/cache", "/var/log"];

/** Returns the bind mounts to which the containers may write data. */
export function dataBindsOf({
  initContainers,
  containers,
}: Pick<ReplicaTemplate, "initContainers" | "containers">): readonly BindMount[] {
  return [...initContainers, ...containers]
    .flatMap(({ mounts }) => mounts)
    .filter((mount) => mount.kind === "bind")
    .filter(({ readOnly, source, subpath, bindType }) => {
      const path = subpath === undefined ? source : `${source}/${subpath}`;
      if (readOnly || systemSource.test(path)) return false;
      const isConfig = configFile.test(path) && !dataFile.test(path);
      return bindType === "directory" || ((bindType ?? "file") === "file" && !isConfig);
    });
}

/** Like `dataBindsOf`, without the mounts of storage that all machines share. */
export function localBindsOf(template: ReplicaTemplate): readonly BindMount[] {
  return dataBindsOf(template).filter(({ shared }) => shared !== true);
}

/** Returns whether the replica has replicated volumes, and so follows them to another machine. */
export function failsOverWithData(template: ReplicaTemplate): boolean {
  return template.copies !== undefined || isGuest(template);
}

/**
 * Returns the bind mounts that tie a replica to its machine. With `start-first`, the user declares that the paths
 * are shared storage. A replica of an `everywhere` deployment never changes its machine.
 */
export function tyingBindsOf({ template, update, place }: DataFields): readonly BindMount[] {
  const isFree = update?.order === "start-first" || place?.everywhere === true || failsOverWithData(template);
  return isFree ? [] : localBindsOf(template);
}

/** Returns whether all replicas run on one machine, so that they see the same files in their bind mounts. */
export function sharesBinds(spec: DeploymentSpec): boolean {
  // Replicas that must run apart, or that have names of their own, each get the folder of their machine.
  const isApart =
    mostPerNode(spec.place, deploymentName(spec)) !== Infinity ||
    portNeedsOf(spec.template).holdsPorts === true ||
    spec.ordinals !== undefined;
  return !isApart && tyingBindsOf(spec).length > 0;
}

/** Returns the mounts through which the container may write data, wherever that data is stored. */
export function writtenMountsOf(container: ContainerTemplate): readonly DataMount[] {
  const volumes = volumeMountsOf(container).filter(({ readOnly, cache }) => !readOnly && cache !== true);
  return [...volumes, ...dataBindsOf({ initContainers: [], containers: [container] })];
}

/** Returns the paths that no mount of the template covers. */
export function unmountedPaths({ containers }: ReplicaTemplate, paths: readonly string[]): readonly string[] {
  const mounts = containers.flatMap((container) => container.mounts);
  return paths.filter((path) => !mounts.some(({ target }) => isWithin(path, target)));
}

/** Returns the `VOLUME` paths that tie the replicas to their machines although the spec has no mount for them. */
export function tyingImagePathsOf({ spec, unnamedData = [] }: DataHolder): readonly string[] {
  const isFree =
    unnamedData.length === 0 || spec.place?.everywhere === true || failsOverWithData(spec.template);
  return isFree ? [] : unmountedPaths(spec.template, unnamedData);
}

/** Returns the host paths and `VOLUME` paths with data. Unlike volumes, they cannot move to another machine. */
export function immovablePathsOf(holder: DataHolder): readonly string[] {
  return [
    ...new Set([...tyingBindsOf(holder.spec).map(({ source }) => source), ...tyingImagePathsOf(holder)]),
  ];
}

/** Returns whether the spec gives its replicas data that is only on their machines. */
export function hasLocalData(spec: DataFields): boolean {
  return keepsData(spec.template) || tyingBindsOf(spec).length > 0;
}

/** Returns whether a replica that has run stays with its data. */
export function isTiedToData(holder: DataHolder): boolean {
  return hasLocalData(holder.spec) || tyingImagePathsOf(holder).length > 0;
}

/** Returns the mount that keeps the files of an anonymous Compose volume or of an image's `VOLUME`. */
export function ownVolumeMount(target: string, prefix = "own"): VolumeMount {
  const volume = `${prefix}-${target}`
    .toLowerCase()
    .replaceAll(/[^a-z0-9]+/g, "-")
    .slice(0, 60)
    .replace(/-$/, "");
  return { kind: "volume", volume, target, readOnly: false, perReplica: true };
}

/**
 * Returns a mount for each `VOLUME` of the container's image that no mount covers, unless its files are disposable.
 * `paths` are absolute and normalized. The client and the node both call this function, and so use the same volumes.
 */
export function imageVolumeMountsOf(
  template: ReplicaTemplate,
  container: ContainerTemplate,
  paths: readonly string[],
): readonly VolumeMount[] {
  const covered = [...container.mounts.map(({ target }) => target), ...disposableTrees];
  const prefix = container.name === mainContainer(template).name ? "own" : `own-${container.name}`;
  const names = new Set(allVolumeMountsOf(template).map(({ volume }) => volume));
  return [...new Set(paths)]
    .filter((path) => !isSystemPath(path) && !covered.some((tree) => isWithin(path, tree)))
    .toSorted()
    .map((path) => {
      const mount = ownVolumeMount(path, prefix);
      let { volume } = mount;
      for (let count = 2; names.has(volume); count++) volume = `${mount.volume}-${count}`;
      names.add(volume);
      return { ...mount, volume };
    });
}
