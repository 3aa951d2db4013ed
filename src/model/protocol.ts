/**
 * What the nodes of a fleet know of each other's words.
 *
 * Releases share a fleet while it is upgraded, machine by machine. So a new kind of log entry, a new field of a spec, a new
 * piece of gossip or a new question comes with a version of the protocol, and is logged, declared, gossiped or asked only
 * when every node knows that version: whoever does not would drop it, or stumble over it.
 */
import type { Probes } from "./probe.ts";
import type { Problem } from "./problem.ts";
import type {
  ContainerResources,
  ContainerTemplate,
  DeploymentSpec,
  FileSpec,
  Mount,
  PortSpec,
  ReplicaTemplate,
} from "./spec.ts";
import { canOverlap } from "./template.ts";

/** The oldest version that this release shares a fleet with. Nothing is held back for it: every member knows it. */
export const oldestProtocol = 2;

/** Lowest and highest version that this release knows; each node gossips its own. Version 2 is closed (test/releases): what is new is 3. */
export const protocolVersions: readonly [min: number, max: number] = [oldestProtocol, 3];

/** Whether a machine whose newest version is `protocol` has to be upgraded before it takes part in anything. */
export function isOutdated(protocol: number): boolean {
  return protocol < oldestProtocol;
}

/** Whether such a machine holds back what `version` brings. */
export function isBehind(protocol: number, version: number): boolean {
  return protocol < version && !isOutdated(protocol);
}

/** Said to an outdated machine, and of it. */
export function outdatedWords(machine: string): string {
  return `${machine} runs a release that is too old for this fleet: upgrade it to the release of the others; it keeps its data`;
}

/** What came after the oldest version and is no field of a spec, and with which. */
export const knownSince = {
  surroundings: 3,
  obstacles: 3,
  endsFailure: 3,
  pins: 3,
  portWait: 3,
  limitHits: 3,
  lastWords: 3,
  goingOn: 3,
  namesInAnyCase: 3,
  longHealthChecks: 3,
  startFirstBesideData: 3,
  recordKinds: 3,
  advice: 3,
} as const;

/**
 * The version that brought each field that a part of a spec may do without. The compiler asks for every one: what has no
 * version would reach nodes that drop it.
 */
type Since<Part> = {
  readonly [Field in keyof Part as object extends Pick<Part, Field> ? Field : never]-?: number;
};

const portFields: Since<PortSpec> = { published: 2, local: 2, address: 2, direct: 3 };
const resourceFields: Since<ContainerResources> = { reservedCpuMillis: 2, reservedMemoryBytes: 2 };
const probeFields: Since<Probes> = { startup: 2, readiness: 2, liveness: 2, asksImage: 2 };
const fileFields: Since<FileSpec> = { content: 2, owner: 2, secret: 2 };
const mountFields: { readonly [Kind in Mount["kind"]]: Since<Extract<Mount, { readonly kind: Kind }>> } = {
  volume: { cache: 2, perReplica: 2, shared: 2, subpath: 3 },
  bind: { propagation: 2 },
  tmpfs: {},
};
const containerFields: Since<ContainerTemplate> = {
  entrypoint: 2,
  command: 2,
  workingDirectory: 2,
  user: 2,
  preStop: 2,
  stopSignal: 2,
  stdin: 2,
  terminal: 2,
  init: 2,
  ulimits: 2,
  privileged: 2,
  allSystemCalls: 2,
  groups: 2,
  devices: 2,
};
const replicaFields: Since<ReplicaTemplate> = {
  runtime: 2,
  hostname: 2,
  restartLimit: 2,
  sharedMemoryBytes: 2,
  extraHosts: 2,
  sysctls: 2,
  networkMode: 2,
  resolvers: 2,
  pid: 2,
  ipc: 2,
};
const specFields: Since<DeploymentSpec> = {
  allow: 2,
  private: 2,
  aliases: 2,
  application: 2,
  after: 2,
  update: 2,
  place: 2,
  guarantee: 2,
};

/** The newest version that a field of `part` came with. */
function newestIn(part: object, since: Readonly<Record<string, number>>): number {
  const given = Object.entries(part).filter(([, value]) => value !== undefined);
  return Math.max(oldestProtocol, ...given.map(([field]) => since[field] ?? oldestProtocol));
}

/** The version that a node has to know to run this as it is declared. */
export function protocolOf(template: ReplicaTemplate): number {
  const all = [...template.initContainers, ...template.containers];
  return Math.max(newestIn(template, replicaFields), ...all.map(protocolOfContainer));
}

/** The same for one replica of a deployment: what it runs, and by what right. */
export function protocolOfReplica({ template, guarantee }: DeploymentSpec): number {
  return Math.max(protocolOf(template), newestIn({ guarantee }, specFields));
}

function protocolOfContainer(container: ContainerTemplate): number {
  const { ports, files, mounts, resources, probes } = container;
  const { readiness } = probes;
  return Math.max(
    newestIn(container, containerFields),
    newestIn(resources, resourceFields),
    newestIn(probes, probeFields),
    ...ports.map((port) => newestIn(port, portFields)),
    ...files.map((file) => newestIn(file, fileFields)),
    ...mounts.map((mount) => newestIn(mount, mountFields[mount.kind])),
    readiness !== undefined && readiness.timeoutMs > readiness.periodMs
      ? knownSince.longHealthChecks
      : oldestProtocol,
  );
}

/** The version that a node has to know to lead a deployment that is declared so. */
export function protocolOfSpec(spec: DeploymentSpec): number {
  const isBesideData = spec.update?.order === "start-first" && !canOverlap(spec.template);
  return Math.max(
    protocolOf(spec.template),
    newestIn(spec, specFields),
    isBesideData ? knownSince.startFirstBesideData : oldestProtocol,
  );
}

/** Says which machines keep a fleet from what a newer release offers. */
export function behindProblem(names: readonly string[]): Problem {
  const [are, them] = names.length === 1 ? ["runs", "it"] : ["run", "them"];
  return {
    code: "unsupported",
    message: `${names.join(", ")} ${are} an earlier release that does not know this`,
    next: `upgrade ${them}, then run the command again`,
  };
}
