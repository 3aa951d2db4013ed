/**
 * Protocol versions, for fleets that run mixed releases.
 *
 * A fleet is upgraded one node at a time, and an older node would drop or fail on anything new. Every new
 * kind of log entry, spec field, gossip field or RPC therefore comes with a protocol version, and is used
 * only when every node supports that version.
 */
import { noSignal, type ConfigCopy } from "../storage/config.ts";
import type { Problem } from "../problems/problem.ts";
import {
  containerSince,
  deploymentSince,
  fileSince,
  mountSince,
  portSince,
  probesSince,
  replicaSince,
  resourcesSince,
  type ContainerTemplate,
  type DeploymentSpec,
  type ReplicaTemplate,
} from "../deployment/spec.ts";
import { runtimeOf } from "../runtimes/runtime-table.ts";

/**
 * The oldest protocol version that can share a fleet with this release. Every node in the fleet supports this
 * version, so its features need no check.
 */
export const oldestProtocol = 3;

/**
 * The lowest and highest protocol versions that this release supports. Each node gossips its own range.
 * Version 4 is frozen (test/releases), so additions belong to version 5.
 */
export const protocolVersions: readonly [min: number, max: number] = [oldestProtocol, 5];

/** The protocol version that added the RPC `node.port-holders`. */
export const portHoldersSince = 4;

/** The protocol version that added the `layer.*` RPCs and the stream `image.blob`. */
export const layerSharingSince = 4;

/** The protocol version that added the field `keepsCopies` to `undo` log entries. */
export const keepsCopiesSince = 4;

/** The protocol version that added the field `checksEnds` to the log entries of user requests. */
export const checksEndsSince = 4;

/** The protocol version that added the field `skipsUsedNumbers` to the log entries of user requests. */
export const skipsUsedNumbersSince = 4;

/**
 * The protocol version that added the field `comparesSettings` to `met` log entries, which merge two
 * lineages.
 */
export const comparesSettingsSince = 4;

/** The protocol version that added the field `addsSlots` to `met` log entries. */
export const addsSlotsSince = 4;

/** The protocol version that added the field `wildcards` to quotas. */
export const wildcardQuotaSince = 4;

/** The protocol version that added `onFailure: wait`. */
const waitOnFailureSince = 4;

/** The protocol versions that added scratch mounts and `reload: none`. */
const scratchSince = 4;
const noSignalSince = 4;

/** The protocol version that added problems reported by programs. */
export const reportedProblemsSince = 4;

/** The first protocol version whose ingress serves the host `*`. */
export const anyHostSince = 4;

/** The protocol version that added `place.strategy`. */
const strategySince = 4;

/** The protocol version that added the gossip fields `disk` and `outages`. */
export const placementHintsSince = 4;

/** The protocol version that added the hashes of history events, and the RPC `cohort.history`. */
export const historyChainSince = 4;

/** The protocol version that added documents. */
export const documentsSince = 4;

/** The first version with the RPC `node.leave`. */
export const remoteDownSince = 4;

/** The protocol version that added the record of loaded images, its RPCs and its gossip field. */
export const loadedImagesSince = 4;

/** The protocol version that added the gossip field `runtimeBits`. */
export const runtimeBitsSince = 4;

/** The protocol version since which a long string keeps its leading byte order mark. */
export const byteOrderMarksSince = 4;

/** The protocol version that added outbound-only nodes, their relays, and WebSocket addresses. */
export const relaysSince = 4;

/** The protocol version that added the RPC `cohort.storage`, and the records that it changes. */
export const slotStorageSince = 4;

/**
 * Returns whether a node whose newest protocol version is `protocol` is too old to take part in the fleet at
 * all.
 */
export function isOutdated(protocol: number): boolean {
  return protocol < oldestProtocol;
}

/**
 * Returns whether a node whose newest protocol version is `protocol` prevents the fleet from using the
 * features of `version`. An outdated node prevents nothing, because it takes no part in the fleet.
 */
export function isBehind(protocol: number, version: number): boolean {
  return protocol < version && !isOutdated(protocol);
}

/** Returns the message about an outdated machine. The same text is shown on that machine and on its peers. */
export function formatOutdated(machine: string): string {
  return `${machine} runs a release that is too old for this fleet: upgrade it to 0.2.0 or later; it keeps its data. A fleet of 0.1.0 must run 0.2.0 on all machines before any later release`;
}

/** Returns the newest protocol version that any field set in `part` requires. */
function newestIn(part: object, since: Readonly<Record<string, number>>): number {
  const given = Object.entries(part).filter(([, value]) => value !== undefined);
  return Math.max(oldestProtocol, ...given.map(([field]) => since[field] ?? oldestProtocol));
}

/** Returns the protocol version that a node must support to run this template. */
export function protocolOfTemplate(template: ReplicaTemplate): number {
  const all = [...template.initContainers, ...template.containers];
  return Math.max(
    newestIn(template, replicaSince),
    runtimeOf(template).since,
    protocolOfCopies(template.configs ?? []),
    ...all.map(protocolOfContainer),
  );
}

/** Returns the protocol version that a node must support to read these config contents. */
export function protocolOfCopies(copies: readonly Pick<ConfigCopy, "binary">[]): number {
  return Math.max(oldestProtocol, ...copies.map(({ binary }) => newestIn({ binary }, fileSince)));
}

/**
 * Returns the protocol version that a node must support to run one replica, including the replica's
 * guarantee, job and sleep settings.
 */
export function protocolOfReplica({ template, guarantee, job, sleep }: DeploymentSpec): number {
  return Math.max(protocolOfTemplate(template), newestIn({ guarantee, job, sleep }, deploymentSince));
}

function protocolOfContainer(container: ContainerTemplate): number {
  const { ports, files, mounts, resources, probes } = container;
  return Math.max(
    newestIn(container, containerSince),
    newestIn(resources, resourcesSince),
    newestIn(probes, probesSince),
    mounts.some(({ kind }) => kind === "scratch") ? scratchSince : oldestProtocol,
    files.some(({ reload }) => reload === noSignal) ? noSignalSince : oldestProtocol,
    ...ports.map((port) => newestIn(port, portSince)),
    ...files.map((file) => newestIn(file, fileSince)),
    ...mounts.map((mount) => newestIn(mount, mountSince[mount.kind])),
  );
}

/** Returns the protocol version that a node must support to lead a deployment with this spec. */
export function protocolOfSpec(spec: DeploymentSpec): number {
  const ofUpdate = spec.update?.onFailure === "wait" ? waitOnFailureSince : oldestProtocol;
  const ofPlace = newestIn(spec.place ?? {}, { strategy: strategySince });
  return Math.max(protocolOfTemplate(spec.template), newestIn(spec, deploymentSince), ofUpdate, ofPlace);
}

/** Returns the problem that names the machines whose older release blocks a feature. */
export function behindProblem(names: readonly string[]): Problem {
  const [are, them] = names.length === 1 ? ["runs", "it"] : ["run", "them"];
  return {
    code: "unsupported",
    message: `${names.join(", ")} ${are} an earlier release that does not support this`,
    next: `upgrade ${them}, then run the command again`,
  };
}
