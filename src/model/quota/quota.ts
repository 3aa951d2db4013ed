/**
 * Namespace quotas, and how deployments count towards them. Quotas count limits rather than reservations,
 * because a container may use its whole limit even if it reserves less.
 */
import { replicasAtOnce } from "../jobs/job.ts";
import type { ContainerResources, DeploymentSpec, ReplicaTemplate, Resources } from "../deployment/spec.ts";
import { effectiveResources, reservationOf } from "../deployment/template.ts";
import { isAutoscaled } from "../deployment/autoscaling.ts";
import { omitUndefined } from "../omit-undefined.ts";
import { memoryOverheadOf } from "../runtimes/vm.ts";
import type { Place } from "../scheduling/place.ts";
import { reservationsOf, type StorageDemand, type VolumeReservation } from "./storage.ts";
import { selects } from "../permissions/namespace-pattern.ts";

/** The resources on which a container can have a limit. */
export const limitedResources = ["cpuMillis", "memoryBytes"] as const;
export type LimitedResource = (typeof limitedResources)[number];

/** The resources that bound the number of replicas. */
export const computeResources = [...limitedResources, "replicas"] as const;

export const quotaResources = [...computeResources, "storageBytes"] as const;
export type QuotaResource = (typeof quotaResources)[number];

/** A resource that is absent from the quota is unlimited. A value of 0 forbids any use of the resource. */
export type Quota = { readonly [Resource in QuotaResource]?: number } & {
  /** The wildcard hosts, such as `*.shop.example.org`, that editors may add to deployments. Absent: none. */
  readonly wildcards?: readonly string[];
};

export const quotaWildcardsMax = 16;

export interface NamedQuota {
  /** A namespace, or a pattern. The quota of a pattern limits the sum over all matching namespaces. */
  readonly name: string;
  readonly quota: Quota;
}

export interface Amounts extends Readonly<Record<(typeof computeResources)[number], number>> {
  /** Counted only if the quota limits storage, because the count takes a request to every node. */
  readonly storageBytes?: number;
}

/** The resources that one replica counts towards a quota. */
export interface ReplicaLimits extends Pick<Resources, LimitedResource> {
  /**
   * Resources for which some container has no limit. That container's reservation is counted instead. Absent
   * if all containers have both CPU and memory limits.
   */
  readonly unlimited?: readonly LimitedResource[];
  readonly volumes?: readonly VolumeReservation[];
}

/** The facts about a deployment that a quota check needs. */
export interface Demand {
  /** Under the quota of a pattern, a deployment of another namespace has the name `NAMESPACE/NAME`. */
  readonly name: string;
  readonly replicas: number;
  readonly limits: ReplicaLimits;
  /**
   * The placement rules. Only `everywhere` matters here, because the replica count then depends on the number
   * of nodes.
   */
  readonly place?: Place;
}

/** The resources that all replicas of a deployment count towards a quota. */
export interface DeploymentUse extends Amounts, Omit<ReplicaLimits, "volumes"> {
  readonly name: string;
  /** The number of CSI volumes that have no size, and do not exist yet. */
  readonly unsizedVolumes?: number;
}

export interface NamespaceUse extends Amounts {
  /** The deployments that have replicas or storage, sorted by name. */
  readonly deployments: readonly DeploymentUse[];
  /**
   * Unresponsive nodes that may know of further deployments, so the sum may be too low. Absent if the sum is
   * complete.
   */
  readonly unreachable?: readonly string[];
  /** The part of `storageBytes` that snapshots and their operations take. */
  readonly snapshotBytes?: number;
  /** Unresponsive nodes that may have further volumes or snapshots. */
  readonly storageUnreachable?: readonly string[];
}

/** The changes that an apply plans for one namespace. */
export interface Intent {
  /** The deployments to apply, in order. */
  readonly declared: readonly Demand[];
  /** The names of the deployments to delete. */
  readonly deleted: readonly string[];
}

/**
 * Maximum number of namespaces in the fleet's quota data. A namespace still counts after its quota is
 * removed.
 */
export const quotaNamesMax = 4_000;

/** Returns whether the quota bounds the number of replicas. A storage limit does not. */
export function isBounding(quota: Quota): boolean {
  return computeResources.some((resource) => quota[resource] !== undefined);
}

/** Returns whether the quota limits any resource. */
export function hasLimits(quota: Quota): boolean {
  return quotaResources.some((resource) => quota[resource] !== undefined);
}

/** Returns the quota that applies to a namespace. Quotas overlap only after concurrent changes, and the widest wins. */
export function quotaCovering<Named extends { readonly name: string; readonly quota?: Quota }>(
  all: readonly Named[],
  namespace: string,
): Named | undefined {
  const matching = all.filter(({ name, quota }) => quota !== undefined && selects(name, namespace));
  return matching.find((widest) => matching.every(({ name }) => selects(widest.name, name)));
}

/** Returns whether the quota sets no limit and allows no wildcard host. */
export function isEmptyQuota(quota: Quota): boolean {
  return isSameQuota(quota, {});
}

export function isSameQuota(a: Quota, b: Quota): boolean {
  const isSameList = a.wildcards?.join() === b.wildcards?.join();
  return isSameList && quotaResources.every((resource) => a[resource] === b[resource]);
}

/**
 * Returns a replica's limits: the sum over its containers, or the largest init container if that is greater.
 * A VM's overhead comes on top.
 */
export function limitsOf(template: ReplicaTemplate): ReplicaLimits {
  const containers = template.containers.map((one) => effectiveResources(template, one));
  const initContainers = template.initContainers.map((one) => effectiveResources(template, one));
  const amountOf = (resource: LimitedResource): number => {
    const of = (resources: ContainerResources): number =>
      Math.max(resources[resource], reservationOf(resources)[resource]);
    return Math.max(total(containers.map(of)), ...initContainers.map(of));
  };
  const unlimited = limitedResources.filter((resource) =>
    [...containers, ...initContainers].some((resources) => resources[resource] === 0),
  );
  return {
    cpuMillis: amountOf("cpuMillis"),
    memoryBytes: amountOf("memoryBytes") + memoryOverheadOf(template),
    ...(unlimited.length === 0 ? {} : { unlimited }),
  };
}

/**
 * Returns a spec's demand on the quota. An autoscaled deployment counts `scale.max` replicas, because its
 * leader scales without a quota check. A job counts its maximum parallelism, and a volume's holder no replica.
 */
export function demandOf(spec: DeploymentSpec): Demand {
  const { name, template } = spec;
  const place = template.runtime === "vm" ? withoutKvm(spec.place) : spec.place;
  const peak = isAutoscaled(spec) ? spec.scale.max : replicasAtOnce(spec);
  const replicas = spec.holder === undefined && !isBackupRun(template) ? peak : 0;
  return { name, replicas, limits: limitsWithVolumes(spec), ...omitUndefined({ place }) };
}

export function limitsWithVolumes(spec: DeploymentSpec): ReplicaLimits {
  const volumes = reservationsOf(spec);
  return { ...limitsOf(spec.template), ...(volumes.length > 0 && { volumes }) };
}

export function storageDemandOf({ name, replicas, limits: { volumes = [] } }: Demand): StorageDemand {
  return { name, replicas, volumes };
}

/** Returns the usage of a deployment that does not exist. */
export function noUse(name: string): DeploymentUse {
  return { name, cpuMillis: 0, memoryBytes: 0, replicas: 0 };
}

/** Editors must not be able to prevent backups by filling their quota. Only operators can set `api`. */
function isBackupRun({ oneOff, api, labels }: ReplicaTemplate): boolean {
  return oneOff !== undefined && api !== undefined && labels["muster.backup"] !== undefined;
}

/** Drops the constraints on KVM. A demand names no runtime, so they would be taken for labels that no node has. */
function withoutKvm(place: Place | undefined): Place | undefined {
  return place?.on === undefined ? place : { ...place, on: place.on.filter((one) => !/^!?kvm$/.test(one)) };
}

export function useOf({ name, replicas, limits: { volumes: _volumes, ...limits } }: Demand): DeploymentUse {
  return {
    ...limits,
    name,
    replicas,
    cpuMillis: bounded(replicas * limits.cpuMillis),
    memoryBytes: bounded(replicas * limits.memoryBytes),
  };
}

export function sumOf(uses: readonly Amounts[]): Amounts {
  const of = (resource: QuotaResource): number => total(uses.map((use) => use[resource] ?? 0));
  const hasStorage = uses.some(({ storageBytes }) => storageBytes !== undefined);
  return {
    cpuMillis: of("cpuMillis"),
    memoryBytes: of("memoryBytes"),
    replicas: of("replicas"),
    ...(hasStorage && { storageBytes: of("storageBytes") }),
  };
}

function total(amounts: readonly number[]): number {
  return bounded(amounts.reduce((sum, amount) => sum + amount, 0));
}

/**
 * Clamps a sum to a safe integer. A single limit may already be the largest safe integer, and responses
 * cannot contain larger numbers.
 */
function bounded(amount: number): number {
  return Math.min(amount, Number.MAX_SAFE_INTEGER);
}
