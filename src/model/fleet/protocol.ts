/**
 * Protocol versions, for fleets that run mixed releases.
 *
 * A fleet is upgraded one node at a time, and an older node would drop or fail on anything new. Every new
 * kind of log entry, spec field, gossip field or RPC therefore comes with a protocol version, and is used
 * only when every node supports that version.
 */
import type { Problem } from "../problems/problem.ts";
import { isMap } from "../is-map.ts";
import { runtimeOf } from "../runtimes/runtime-table.ts";
import { heldVolumesOf } from "../storage/guest.ts";
import { anyTaint, cordonTaint } from "../scheduling/place.ts";
import { jobSince, type JobSpec } from "../jobs/job.ts";
import {
  containerSince,
  deploymentSince,
  fileSince,
  mountSince,
  portSince,
  probesSince,
  replicaSince,
  resourcesSince,
  ownConfigSince,
  updateSince,
} from "../deployment/field-versions.ts";
import type { ContainerTemplate, DeploymentSpec, ReplicaTemplate } from "../deployment/spec.ts";
import { cdiDevicesOf } from "../container/cdi.ts";

/** The oldest protocol version that can share a fleet with this release. */
export const oldestProtocol = 6;

/** The first release with `oldestProtocol`. An older fleet must upgrade to this release first. */
export const oldestRelease = "0.5.0";

/**
 * The protocol version of a spec or log entry that has no field of a later version. Earlier clients write only
 * such specs, and the last release still replicates its logs to nodes of this version.
 */
export const baseSpecProtocol = 4;

/**
 * The lowest and highest protocol versions that this release supports. Each node gossips its own range.
 * Version 6 is frozen (test/releases), so additions belong to version 7.
 */
export const protocolVersions: readonly [min: number, max: number] = [oldestProtocol, 6];

/** The protocol version that added `isExact` in a `job-timeout` entry. */
export const exactTimeoutsSince = 6;

/** The protocol version that added the verification of copies, their warnings, and `keepsCurrent` and `staysCurrent`. */
export const copyChecksSince = 5;

/** The protocol version that added `fencesByEpoch` in a `locks` entry. */
export const epochFencesSince = 6;

/** The protocol version that records a conflict for the changes that a disk rollback has discarded. */
export const discardedChangesSince = 6;

/** The protocol version that added `gap` in a `steward` entry. */
export const numberGapsSince = 6;

/** The protocol version whose backup add-on has `keep=all`, and the daily, weekly and monthly rules. */
export const retentionRulesSince = 6;

/** The protocol version that added the horizon of the access record. */
export const accessHorizonSince = 6;

/** The protocol version that added loads of builds, and `keepsLoaded` in a `configs` entry. */
export const buildLoadsSince = 5;

/** The protocol version that added `handover` in a `met` entry. */
export const handoverSince = 5;

/** The protocol version that added lease durations. */
export const longLeasesSince = 5;

/** The protocol version that added the log entry `restore-data`. */
export const snapshotsSince = 5;

/** The protocol version that added the removal of another node's old copies. */
export const remoteOldCopiesSince = 6;

/** The protocol version that added uploads of live files, and restores in place. */
export const liveFilesSince = 6;

/** The version that added the import and export of volumes as tar archives, and temporary snapshots. */
export const volumeArchivesSince = 6;

/** The protocol version that added resource warnings to gossip and to status reports. */
export const resourceWarningsSince = 5;

/** The protocol version that added ordered replicas, disruption budgets, sidecars and related fields. */
export const podLifecycleSince = 5;

/** The protocol version that added `stage` and `skippedIds` to a namespace's entry. */
export const namespaceReuseSince = 6;

/** The protocol version of the first release whose backup add-on can log in to an SFTP server. */
export const sftpBackupsSince = 6;

/** The protocol version that added the eviction of tombstones from the records that every node holds. */
export const evictionSince = 6;

/** The protocol version that added namespace patterns in grants and quotas. */
export const namespacePatternsSince = 6;

/** The protocol version that added CDI names in `devices`. An older agent would take such a name for a path. */
export const cdiSince = 6;

/** The protocol version that added standby copies of images. */
export const standbyImagesSince = 6;

/** The version whose clients give Kubernetes pods all Service variables, and check the type of a `hostPath`. */
export const serviceLinksSince = 6;

/**
 * Returns whether a node whose newest protocol version is `protocol` is too old to take part in the fleet at
 * all.
 */
export function isOutdated(protocol: number): boolean {
  return protocol < oldestProtocol;
}

/**
 * Returns whether some member may replicate a cohort's log to a node whose newest protocol version is `protocol`.
 * That includes an outdated node of 0.3.0, which a leader of 0.4.0 still uses as a voter. Such a voter would drop
 * the newer fields of an entry, and could later promote a stale copy of a volume.
 */
export function mayReceiveLogs(protocol: number): boolean {
  return protocol >= baseSpecProtocol;
}

/**
 * Returns whether a node whose newest protocol version is `protocol` prevents the fleet from using the
 * features of `version`.
 */
export function isBehind(protocol: number, version: number): boolean {
  return protocol < version && mayReceiveLogs(protocol);
}

/** Returns the message about an outdated machine. The same text is shown on that machine and on its peers. */
export function formatOutdated(machine: string): string {
  return `${machine} runs a release that is too old for this fleet: upgrade it to ${oldestRelease} or later; it keeps its data. A fleet of an earlier release must be upgraded one release at a time, on all machines`;
}

/** Returns the newest protocol version that any field set in `part` requires. */
function newestIn(part: object, since: Readonly<Record<string, number>>): number {
  const given = Object.entries(part).filter(([, value]) => value !== undefined);
  return Math.max(baseSpecProtocol, ...given.map(([field]) => since[field] ?? baseSpecProtocol));
}

/** Returns the protocol version that a node must support to run this template. */
export function protocolOfTemplate(template: ReplicaTemplate): number {
  const all = [...template.initContainers, ...template.containers];
  return Math.max(
    newestIn(template, replicaSince),
    runtimeOf(template).since,
    cdiDevicesOf(template).length > 0 ? cdiSince : baseSpecProtocol,
    ...(template.ownConfigs ?? []).map((config) => newestIn(config, ownConfigSince)),
    ...all.map(protocolOfContainer),
  );
}

/**
 * Returns the protocol version that a node must support to run one replica, including the replica's
 * guarantee, job and sleep settings.
 */
export function protocolOfReplica({ template, guarantee, job, sleep }: DeploymentSpec): number {
  return Math.max(
    protocolOfTemplate(template),
    newestIn({ guarantee, job, sleep }, deploymentSince),
    protocolOfJob(job),
  );
}

export function protocolOfJob(job: JobSpec | undefined): number {
  return newestIn(job ?? {}, jobSince);
}

function hasNewAction({ preStop, probes: { startup, readiness, liveness } }: ContainerTemplate): boolean {
  const actions = [preStop, startup?.action, readiness?.action, liveness?.action];
  return (
    (startup?.stopTimeoutMs ?? liveness?.stopTimeoutMs) !== undefined ||
    actions.some((one) => one?.kind === "sleep" || (one?.kind === "http" && one.followRedirects === true))
  );
}

function protocolOfContainer(container: ContainerTemplate): number {
  const { ports, files, mounts, resources, probes } = container;
  return Math.max(
    newestIn(container, containerSince),
    newestIn(resources, resourcesSince),
    newestIn(probes, probesSince),
    hasNewAction(container) ? podLifecycleSince : baseSpecProtocol,
    ...ports.map((port) => newestIn(port, portSince)),
    ...files.map((file) => newestIn(file, fileSince)),
    ...mounts.map((mount) => newestIn(mount, mountSince[mount.kind])),
  );
}

/** The version that added each newer field of `hosts`. An older ingress responds with 503 for an item that has one. */
export const hostSince = { exact: 5, cors: 5, certificate: 5, backends: 5, errorPercent: 5, auth: 6 };

function protocolOfHosts({ programs }: DeploymentSpec): number {
  const items: unknown = programs?.["muster/entrance"];
  const maps = Array.isArray(items) ? items.filter(isMap) : [];
  const used = Object.entries(hostSince).filter(([field]) => maps.some((item) => field in item));
  return Math.max(baseSpecProtocol, ...used.map(([, version]) => version));
}

/** Returns the protocol version that a node must support to lead a deployment with this spec. */
export function protocolOfSpec(spec: DeploymentSpec): number {
  const place = spec.place?.tolerate?.some((one) => one === anyTaint || one === cordonTaint)
    ? podLifecycleSince
    : baseSpecProtocol;
  const aliases = spec.aliasMaps?.some(
    ({ local, ports }) => local ?? ports?.some(({ published }) => published),
  )
    ? podLifecycleSince
    : baseSpecProtocol;
  const held = heldVolumesOf(spec.template).length > 0 ? deploymentSince.holder : baseSpecProtocol;
  return Math.max(
    protocolOfTemplate(spec.template),
    newestIn(spec, deploymentSince),
    protocolOfHosts(spec),
    protocolOfJob(spec.job),
    place,
    aliases,
    newestIn(spec.update ?? {}, updateSince),
    held,
    spec.holder?.userDevices === undefined ? baseSpecProtocol : cdiSince,
  );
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

/** The protocol version that added `resetsOrder` in `undo` and `failed` entries. */
export const orderResetsSince = 6;

/** The protocol version that added `isUnstarted` in status reports. */
export const unstartedTriesSince = 6;

/** The protocol version that added `keepsRuns` in `move` and `met` entries. */
export const keptRunsSince = 6;

/** The protocol version that added `keepsOutcomes` in `met` entries. */
export const keptOutcomesSince = 6;
