/** Template defaults, constructors, and properties derived from a template. */
import { defined } from "../assert.ts";
import { machineAccessOf, processRuntime } from "../permissions/machine-access.ts";
import type { PlacementRequest, SharedVolume, PortNeeds } from "../scheduling/offers.ts";
import {
  deploymentName,
  ofMachine,
  type ContainerResources,
  type ContainerTemplate,
  type Mount,
  type PortSpec,
  type ReplicaTemplate,
  type Resources,
  type SharedSettings,
} from "./spec.ts";
import { formatEmbeddedConfig, isReloaded } from "../storage/config.ts";
import { omitUndefined } from "../omit-undefined.ts";
import { memoryLimitOf, memoryOverheadOf } from "../runtimes/vm.ts";
import { neededRuntime } from "../runtimes/advertised.ts";
import { storageNeedOf } from "../storage/replication.ts";
import { guestVolumesOf, isHeld } from "../storage/guest-volume.ts";
import { csiNeedsOf, hasSingleWriterVolume } from "../storage/csi.ts";
import type { Place } from "../scheduling/place.ts";
import { ownImage, pauseSubcommand } from "../images/own-image.ts";
import { cdiDevicesOf, isCdiName } from "../container/cdi.ts";

export const stopTimeoutMsDefault = 10_000;

/** The default name of a replica's only container. */
export const mainContainerName = "main";

/** High enough for typical containers, and low enough to protect the node. */
export const pidsDefault = 4_096;

/** Docker's default size of /dev/shm. */
export const sharedMemoryBytesDefault = 64 * 1024 * 1024;

/**
 * The highest uid or gid that a container can run as. This is runc's limit, which is lower than the kernel's.
 */
export const userIdMax = 2 ** 31 - 1;

export const containerResourcesDefault: ContainerResources = {
  cpuMillis: 0,
  memoryBytes: 0,
  pids: pidsDefault,
  ephemeralBytes: 0,
};

/** Defaults for every container field except the image. */
export const containerDefaults: Omit<ContainerTemplate, "image"> = {
  name: mainContainerName,
  pull: "missing",
  env: {},
  resources: containerResourcesDefault,
  ports: [],
  probes: {},
  capabilities: { add: [], drop: [] },
  readOnlyRoot: false,
  allowNewPrivileges: false,
  userNamespace: false,
  mounts: [],
  files: [],
  logs: { fileBytes: 10 * 1024 * 1024, files: 3 },
};

export const templateDefaults: Omit<ReplicaTemplate, "containers"> = {
  labels: {},
  initContainers: [],
  restart: "always",
  stopTimeoutMs: stopTimeoutMsDefault,
};

/** Returns the template of a replica with one container. */
export function singleContainer(
  container: Partial<ContainerTemplate> & Pick<ContainerTemplate, "image">,
  replica: Partial<ReplicaTemplate> = {},
): ReplicaTemplate {
  return { ...templateDefaults, ...replica, containers: [{ ...containerDefaults, ...container }] };
}

/** Returns the first container, which represents the replica wherever a single container is needed. */
export function mainContainer(template: ReplicaTemplate): ContainerTemplate {
  return defined(template.containers[0], "a replica's first container");
}

/**
 * Returns the resources that a container reserves on its node. The reservations default to the container's
 * limits.
 */
export function reservationOf({
  cpuMillis,
  memoryBytes,
  reservedCpuMillis = cpuMillis,
  reservedMemoryBytes = memoryBytes,
}: ContainerResources): Resources {
  return { cpuMillis: reservedCpuMillis, memoryBytes: reservedMemoryBytes };
}

/**
 * Returns a replica's reservation: the sum over its containers, or the largest init container if that is
 * greater, with the sidecars that run beside it. A VM's overhead comes on top.
 */
export function requestOf(template: ReplicaTemplate): Resources {
  let cpuMillis = 0;
  let memoryBytes = 0;
  let diskBytes = 0;
  for (const container of template.containers) {
    const reserved = reservationOf(effectiveResources(template, container));
    cpuMillis += reserved.cpuMillis;
    memoryBytes += reserved.memoryBytes;
    diskBytes += container.resources.reservedDiskBytes ?? 0;
  }
  const sidecars: ContainerTemplate[] = [];
  for (const container of template.initContainers) {
    sidecars.push(...template.containers.filter(({ startsBefore }) => startsBefore === container.name));
    const reserved = [container, ...sidecars].map((one) => reservationOf(effectiveResources(template, one)));
    const sum = (key: "cpuMillis" | "memoryBytes") => reserved.reduce((total, one) => total + one[key], 0);
    cpuMillis = Math.max(cpuMillis, sum("cpuMillis"));
    memoryBytes = Math.max(memoryBytes, sum("memoryBytes"));
    diskBytes = Math.max(diskBytes, container.resources.reservedDiskBytes ?? 0);
  }
  return {
    cpuMillis,
    memoryBytes: memoryBytes + memoryOverheadOf(template),
    ...(diskBytes > 0 && { diskBytes }),
  };
}

/** Returns a container's resources, with the default memory limit of its runtime. */
export function effectiveResources(
  template: ReplicaTemplate,
  { resources }: ContainerTemplate,
): ContainerResources {
  const memoryBytes = memoryLimitOf(template, resources.memoryBytes);
  return memoryBytes === resources.memoryBytes ? resources : { ...resources, memoryBytes };
}

/** Returns the ports of all containers, which share the replica's network. */
export function portsOf({ containers }: ReplicaTemplate): readonly PortSpec[] {
  return containers.flatMap(({ ports }) => ports);
}

const defaults: Readonly<Record<string, unknown>> = { ...containerDefaults, ...containerResourcesDefault };

/** Returns whether a field of a container, or of its resources, differs from the default. */
export function requestsKey(container: object, key: string): boolean {
  const value: unknown = Reflect.get(container, key);
  return value !== undefined && JSON.stringify(value) !== JSON.stringify(defaults[key]);
}

/** Returns the settings for the runtime, without those that the agent handles itself. */
export function sharedOf({
  labels: _labels,
  initContainers: _initContainers,
  containers: _containers,
  restart: _restart,
  restartLimit: _restartLimit,
  stopTimeoutMs: _stopTimeoutMs,
  runtime: _runtime,
  vm: _vm,
  warm: _warm,
  copies: _copies,
  writeThrough: _writeThrough,
  csi: _csi,
  hostname: _hostname,
  subdomain: _subdomain,
  networkMode: _networkMode,
  reach: _reach,
  floatingIp: _floatingIp,
  pid: _pid,
  timeLimitMs: _timeLimitMs,
  shareProcesses: _shareProcesses,
  stopTogether: _stopTogether,
  ipc: _ipc,
  oneOff: _oneOff,
  ownConfigs: _ownConfigs,
  configSets: _configSets,
  document: _document,
  missing: _missing,
  ...shared
}: ReplicaTemplate): SharedSettings {
  return shared;
}

/**
 * Returns the DNS servers for external names: none for an internal network, and undefined for the host's
 * resolvers.
 */
export function resolversOf({ networkMode, resolvers }: ReplicaTemplate): readonly string[] | undefined {
  return networkMode === "internal" ? [] : resolvers?.servers;
}

/** Host namespaces that a replica's containers can join instead of having their own. */
export type MachineNamespace = "network" | "pid" | "ipc";

export function machineNamespacesOf({ networkMode, pid, ipc }: ReplicaTemplate): readonly MachineNamespace[] {
  return [
    ...(networkMode === ofMachine ? (["network"] as const) : []),
    ...(pid === ofMachine ? (["pid"] as const) : []),
    ...(ipc === ofMachine ? (["ipc"] as const) : []),
  ];
}

/** The placeholder image name for a runtime that uses no images. */
export const noImageName = "none";

export function needsImages({ runtime }: ReplicaTemplate): boolean {
  return runtime !== processRuntime;
}

export type ScratchMount = Extract<Mount, { kind: "scratch" }>;
export type ConfigSetMount = Extract<Mount, { kind: "configSet" }>;
export type VolumeMount = Extract<Mount, { kind: "volume" }>;

export function volumeMountsOf({ mounts }: ContainerTemplate): readonly VolumeMount[] {
  return mounts.filter((mount) => mount.kind === "volume");
}

export function allVolumeMountsOf({ initContainers, containers }: ReplicaTemplate): readonly VolumeMount[] {
  return [...initContainers, ...containers].flatMap(volumeMountsOf);
}

/** Returns whether the replica's node stores the volume. Other volumes have no local directory or data node. */
export function isLocalVolume({ remote, csi, from, snapshot }: VolumeMount): boolean {
  return (remote ?? csi ?? from ?? snapshot) === undefined;
}

export function localVolumeMountsOf(template: ReplicaTemplate): readonly VolumeMount[] {
  return allVolumeMountsOf(template).filter(isLocalVolume);
}

/** Returns whether the volume is never a plain directory of the node. */
export function needsMounter({ copies }: ReplicaTemplate, mount: VolumeMount): boolean {
  return !isLocalVolume(mount) || (copies !== undefined && mount.cache !== true);
}

/** Returns whether the template mounts a local volume with persistent data, as opposed to a cache. */
export function keepsData(template: ReplicaTemplate): boolean {
  return localVolumeMountsOf(template).some(({ cache }) => cache !== true);
}

/** Like `keepsData`, but includes shared replicated volumes, which bind no slot to a node. */
export function usesData(template: ReplicaTemplate): boolean {
  return keepsData(template) || allVolumeMountsOf(template).some(isHeld);
}

/** Returns the distinct names of the volumes with persistent data. */
export function dataVolumesOf(template: ReplicaTemplate): readonly string[] {
  return [
    ...new Set(localVolumeMountsOf(template).flatMap(({ cache, volume }) => (cache === true ? [] : volume))),
  ];
}

/** Like `keepsData`, but ignores shared volumes. */
export function keepsOwnData(template: ReplicaTemplate): boolean {
  return localVolumeMountsOf(template).some(({ cache, shared }) => cache !== true && shared !== true);
}

/** Returns the distinct shared volumes that the template mounts. */
export function sharedVolumesOf({
  namespace,
  template,
}: {
  readonly namespace: string;
  readonly template: ReplicaTemplate;
}): readonly SharedVolume[] {
  const shared = localVolumeMountsOf(template).filter((mount) => mount.shared === true);
  return [...new Set(shared.map(({ volume }) => `${namespace}/${volume}`))];
}

/**
 * Returns a volume's name on the node, which is unique within the owning deployment or namespace. A
 * per-replica volume gets a suffix such as `.0`. The suffixed name cannot collide with another, because
 * users' volume names contain no dot.
 */
export function volumeName(
  { volume, perReplica }: Pick<VolumeMount, "volume" | "perReplica">,
  replica: number,
): string {
  return perReplica === true ? `${volume}.${replica}` : volume;
}

/** Returns the distinct images, in the order in which they are needed. */
export function imagesOf(template: ReplicaTemplate): readonly string[] {
  if (!needsImages(template)) return [];
  const { initContainers, containers } = template;
  return [...new Set([...initContainers, ...containers].map(({ image }) => image))];
}

export function portNeedsOf(template: ReplicaTemplate): PortNeeds {
  const ports = portsOf(template);
  if (template.networkMode !== ofMachine)
    return ports.some(({ direct }) => direct === true) ? { ports, holdsPorts: true } : { ports };
  return { ports: ports.map((port) => ({ ...port, published: port.container })), holdsPorts: true };
}

/** Returns whether the replica holds a shared replicated volume (storage/volume-holder.ts). */
export function isHolderTemplate(template: ReplicaTemplate): boolean {
  const { image, command } = mainContainer(template);
  return image === ownImage && command?.[0] === pauseSubcommand;
}

/** Returns a replica's requirements on its node. */
export function needsOf(
  template: ReplicaTemplate,
): PortNeeds & Pick<PlacementRequest, "resources" | "images" | "access" | "runtime" | "cdiDevices"> {
  const access = machineAccessOf(template);
  const cdiDevices = cdiDevicesOf(template);
  return {
    resources: requestOf(template),
    ...portNeedsOf(template),
    // A node's image policy is about the programs of users.
    images: isHolderTemplate(template) ? [] : imagesOf(template),
    ...(access.length === 0 ? {} : { access }),
    ...(cdiDevices.length === 0 ? {} : { cdiDevices }),
    ...omitUndefined({ runtime: neededRuntime(template) }),
  };
}

/** Returns the host paths that the containers bind-mount. */
export function boundPathsOf({ initContainers, containers }: ReplicaTemplate): readonly string[] {
  const mounts = [...initContainers, ...containers].flatMap((container) => container.mounts);
  return [
    ...new Set(
      mounts.flatMap((mount) => (mount.kind === "bind" && mount.create === undefined ? mount.source : [])),
    ),
  ];
}

/** Returns the placement requirements that a leader sends to nodes when it requests offers. */
export function callNeedsOf(spec: {
  readonly namespace: string;
  readonly name: string;
  readonly template: ReplicaTemplate;
  readonly storageBytes?: number;
  readonly place?: Place;
}): Omit<PlacementRequest, "deployment" | "count"> {
  const volumes = sharedVolumesOf(spec);
  const paths = boundPathsOf(spec.template);
  const guestVolumes = guestVolumesOf(spec.namespace, allVolumeMountsOf(spec.template));
  const csi = csiNeedsOf(spec);
  return {
    ...needsOf(spec.template),
    ...(volumes.length === 0 ? {} : { volumes }),
    ...(guestVolumes.length === 0 ? {} : { guestVolumes }),
    ...(paths.length === 0 ? {} : { paths }),
    ...(csi.length === 0 ? {} : { csi }),
    name: deploymentName(spec),
    ...omitUndefined({ place: spec.place, floatingIp: spec.template.floatingIp }),
    ...storageNeedOf(spec),
  };
}

/** Returns the first image and a count of the others, for a table row. */
export function formatImages(template: ReplicaTemplate): string {
  const { image } = mainContainer(template);
  const more = template.containers.length - 1;
  return more === 0 ? image : `${image} and ${more} more`;
}

/**
 * Like `formatImages`, plus the config versions, because two versions of a deployment may differ only in
 * their configs.
 */
export function versionContents(template: ReplicaTemplate): string {
  const fixed = (template.configs ?? []).filter(({ name }) => !isReloaded(template, name));
  return [formatImages(template), ...fixed.map(formatEmbeddedConfig)].join(", ");
}

/**
 * Returns whether two instances may run at the same time, because they share no writable data or exclusive
 * resource.
 */
export function canOverlap(template: ReplicaTemplate): boolean {
  return !isSolitary(template) && !usesData(template) && !writesToHost(template);
}

/**
 * Returns whether an update may start the new replica before stopping the old one. With an explicit
 * `start-first`, the user vouches that two processes may use the shared volumes and host paths concurrently. A direct port
 * always prevents starting first, because the port would have to move to another node.
 */
export function canStartFirst(template: ReplicaTemplate, order: string | undefined): boolean {
  const isBlockedByData =
    order === "start-first" ? keepsOwnData(template) : usesData(template) || writesToHost(template);
  return (
    order !== "stop-first" &&
    !isBlockedByData &&
    // The memory of a GPU may not hold both versions.
    (order === "start-first" || cdiDevicesOf(template).length === 0) &&
    !stopsBeforeMoving(template, order) &&
    !isSolitary(template) &&
    portNeedsOf(template).holdsPorts !== true
  );
}

/**
 * Returns whether a replica that can change nodes must stop before its successor starts. A program on a
 * network volume may expect to be its only writer, unless the user has chosen `start-first`.
 */
export function stopsBeforeMoving(template: ReplicaTemplate, order: string | undefined): boolean {
  // A successor that starts first gets another number, and so another DNS name.
  if (template.subdomain !== undefined) return true;
  // A rollback can restore such a volume without its guarantee.
  if (hasSingleWriterVolume(template)) return true;
  return (
    order !== "start-first" &&
    allVolumeMountsOf(template).some(({ remote, readOnly }) => remote !== undefined && !readOnly)
  );
}

export function writesToHost({ initContainers, containers }: ReplicaTemplate): boolean {
  const mounts = [...initContainers, ...containers].flatMap((container) => container.mounts);
  return mounts.some((mount) => mount.kind === "bind" && !mount.readOnly);
}

/** Returns whether the replica must not overlap with another instance, regardless of its volumes. */
function isSolitary(template: ReplicaTemplate): boolean {
  const containers = [...template.initContainers, ...template.containers];
  const isAlone = containers.some(({ devices }) => devices?.every(isCdiName) === false);
  if (template.csi !== undefined) return true;
  // With host networking, two instances would bind the same ports, including undeclared ones. Clients reach a
  // replica with a floating IP on any machine, so its successor can start on another one.
  const isTiedToHost = template.networkMode === "host" && template.floatingIp === undefined;
  return template.restart === "never" || isTiedToHost || isAlone;
}
