/**
 * Protocol versions, for fleets that run mixed releases.
 *
 * A fleet is upgraded one node at a time, and an older node would drop or fail on anything new. Every new
 * kind of log entry, spec field, gossip field or RPC therefore comes with a protocol version, and is used
 * only when every node supports that version.
 */
import type { Problem } from "../problems/problem.ts";
import { omitUndefined } from "../omit-undefined.ts";
import type { JobSpec } from "../jobs/job.ts";
import type { DeploymentSpec, ReplicaTemplate } from "../deployment/spec.ts";
import { withoutEmptyReach } from "../network/destinations.ts";
import { exposuresOf } from "../network/exposure.ts";

/** The oldest protocol version that can share a fleet with this release. */
export const oldestProtocol = 6;

/** The first release with `oldestProtocol`. An older fleet must upgrade to this release first. */
export const oldestRelease = "0.5.0";

/**
 * The lowest and highest protocol versions that this release supports. Each node gossips its own range.
 * Version 6 is frozen (test/releases), so additions belong to version 7.
 */
export const protocolVersions: readonly [min: number, max: number] = [oldestProtocol, 7];

/** A feature that is newer than `oldestProtocol`, with a function that returns whether the feature is used. */
export interface Addition {
  readonly since: number;
  /** Use `template` and `job` for their fields, because a cohort also keeps both apart from its spec. */
  readonly template?: (template: ReplicaTemplate) => boolean;
  readonly job?: (job: JobSpec) => boolean;
  readonly spec?: (spec: DeploymentSpec) => boolean;
  /** A change that a user or a node asks the leader to log. */
  readonly change?: (change: { readonly kind: string }) => boolean;
}

/**
 * The spec fields, field values and log entries that some supported release lacks.
 *
 * Agents and leaders refuse an addition until all nodes support it. A node that appears later without the version
 * gets neither a replica nor a vote of such a deployment. Delete a row once `oldestProtocol` reaches its version.
 */
export const additions: Addition[] = [
  { since: 7, change: (change) => (change.kind === "hold" && "lost" in change) || "isUnconfirmed" in change },
  { since: 7, spec: (spec) => spec.exposure !== undefined && exposuresOf(spec).size > 0 },
  {
    since: 7,
    template: ({ initContainers, containers }) =>
      [...initContainers, ...containers].some(({ mounts }) =>
        mounts.some((one) => one.kind === "bind" && one.shared),
      ),
  },
  { since: 7, template: ({ reach }) => reach !== undefined },
  { since: 7, spec: ({ update }) => update?.watchTraffic === false },
];

/**
 * Returns whether a node whose newest protocol version is `protocol` is too old to take part in the fleet at
 * all.
 */
export function isOutdated(protocol: number): boolean {
  return protocol < oldestProtocol;
}

/**
 * Returns whether a node whose newest protocol version is `protocol` prevents the fleet from using the
 * features of `version`. An outdated node does not, because it receives no logs and no replicas.
 */
export function isBehind(protocol: number, version: number): boolean {
  return protocol < version && !isOutdated(protocol);
}

/** Returns the message about an outdated machine. The same text is shown on that machine and on its peers. */
export function formatOutdated(machine: string): string {
  return `${machine} runs a release that is too old for this fleet: upgrade it to ${oldestRelease} or later; it keeps its data. A fleet of an earlier release must be upgraded one release at a time, on all machines`;
}

/** Returns the newest version among the additions in use, or `oldestProtocol`. */
function newestOf(isUsed: (addition: Addition) => boolean | undefined): number {
  return Math.max(oldestProtocol, ...additions.filter(isUsed).map(({ since }) => since));
}

/** Returns the protocol version that a node must support to run this template. */
export function protocolOfTemplate(template: ReplicaTemplate): number {
  return newestOf((addition) => addition.template?.(template));
}

export function protocolOfJob(job: JobSpec | undefined): number {
  return newestOf((addition) => job && addition.job?.(job));
}

/** Returns the protocol version that a node must support to lead a deployment with this spec. */
export function protocolOfSpec(spec: DeploymentSpec): number {
  const own = newestOf((addition) => addition.spec?.(spec));
  return Math.max(own, protocolOfTemplate(spec.template), protocolOfJob(spec.job));
}

/** Returns the protocol version that a node must support to run one replica. Such a node reads only these fields. */
export function protocolOfReplica(spec: DeploymentSpec): number {
  const { namespace, name, replicas, template, guarantee, job, sleep } = spec;
  return protocolOfSpec({ namespace, name, replicas, template, ...omitUndefined({ guarantee, job, sleep }) });
}

/** Like `protocolOfSpec`, without the defaults that a node adds. No request is refused because of those. */
export function protocolOfDeclared(spec: DeploymentSpec): number {
  return protocolOfSpec(withoutEmptyReach(spec));
}

/** Returns the protocol version that all nodes must support before this change may be logged. */
export function protocolOfChange(change: { readonly kind: string; readonly spec?: DeploymentSpec }): number {
  const own = newestOf((addition) => addition.change?.(change));
  return change.spec === undefined ? own : Math.max(own, protocolOfDeclared(change.spec));
}

/** Stands for the outdated machines while no census has shown whether there are any. */
export const unconfirmedMachine = "a machine that the census has not confirmed yet";

/** Returns the problem that names the machines whose older release blocks a feature. */
export function behindProblem(names: readonly string[]): Problem {
  const [are, them] = names.length === 1 ? ["runs", "it"] : ["run", "them"];
  return {
    code: "unsupported",
    message: `${names.join(", ")} ${are} an earlier release that does not support this`,
    next: `upgrade ${them}, then run the command again`,
  };
}

export function privatePortProblem({ name }: DeploymentSpec, behind: readonly string[]): Problem {
  const problem = behindProblem(behind);
  return { ...problem, message: `${name} has a private port, and ${problem.message}` };
}
