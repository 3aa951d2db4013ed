/**
 * A summary of a node's promise table for placement decisions: which resources are reserved, and by which
 * promises.
 */
import type { Cause } from "../../model/causes/cause.ts";
import type { DeploymentId, DeploymentName, NodeId, PromiseId } from "../../model/ids.ts";
import type { NodeAttributes } from "../../model/scheduling/constraints.ts";
import type { NodePolicy } from "../../model/fleet/node-policy.ts";
import { placeOf, type HostPort } from "../../model/network/host-port.ts";
import { anyPort, type Resources } from "../../model/deployment/spec.ts";
import { subtract } from "../../model/scheduling/resources.ts";
import type { Place } from "../../model/scheduling/place.ts";
import type { PortNeeds } from "../../model/scheduling/offers.ts";

/** A host port that is in use. `holder` is a readable name of the deployment or process that uses it. */
export interface TakenPort extends HostPort {
  readonly holder: string;
}

/** One promise that is not stopped. */
export interface PromiseRow extends PortNeeds {
  readonly promise: PromiseId;
  readonly deployment: DeploymentId;
  readonly holder: DeploymentName;
  readonly epoch: number;
  readonly resources: Resources;
  /** The deployment's placement rules and priority. Undefined means no restrictions. */
  readonly place?: Place;
  /** The replica cannot run on another node, so it is never preempted. */
  readonly isBound?: true;
  /** The replica is stopping or about to stop. */
  readonly isGoing?: true;
}

/** Capacity that is reserved for a promise until the replicas preempted for that promise have stopped. */
export interface KeptCapacity {
  readonly promise: PromiseId;
  readonly resources: Resources;
}

export interface PromiseTableSummary {
  readonly node: NodeId;
  /** The node's name, zone and labels. The deployments that the node runs are in `lines`. */
  readonly attributes: Omit<NodeAttributes, "id" | "runs">;
  /** The node's admission policy. Without a policy, the node accepts any replica that fits. */
  readonly policy?: NodePolicy;
  readonly capacity: Resources;
  readonly lines: readonly PromiseRow[];
  /** Capacity reserved for pending preemptions, if any. */
  readonly kept?: readonly KeptCapacity[];
  /**
   * Whether a published port forwards to all replicas of its deployment, so that several of those replicas
   * can share this node.
   */
  readonly sharesPorts: boolean;
  /** Replaces `promisesMax` on a node with a small address block. */
  readonly promisesMax?: number;
  /** Host ports that are used by processes outside the promise table. */
  readonly takenPorts: readonly TakenPort[];
  /** Whether the node's disk has space for another replica's files. */
  readonly hasDisk: boolean;
  /**
   * The available space of the data file system, if it is to be checked. Only this amount reflects images, and
   * volumes that have outlived their promises.
   */
  readonly availableDiskBytes?: number;
  /** The node has had repeated outages. */
  readonly isUnreliable?: boolean;
  /** Deployments whose replicas this node recently failed to run and handed back, with the reasons. */
  readonly unable: ReadonlyMap<DeploymentId, RunFailure>;
  /** Maps each deployment that was preempted here to the deployment that preempted it. */
  readonly preemptedFor?: ReadonlyMap<DeploymentId, DeploymentName>;
  /** The node is cordoned. It makes no offers, but accepts awards that are already in flight. */
  readonly isClosed?: boolean;
  /** The node is leaving and makes no more promises. */
  readonly isStopping: boolean;
  /** Promises that were recently released here. A delayed duplicate of their award is refused. */
  readonly released: ReadonlySet<PromiseId>;
}

/** Maximum number of promises on one node, regardless of its size. */
export const promisesMax = 500;
/** The maximum with a partial view, where a node has 64 addresses and reserves some for itself. */
export const smallBlockPromisesMax = 50;

/**
 * Returns the capacity minus all reservations, except capacity that is kept for `promise`. Never negative.
 */
export function freeOf(table: PromiseTableSummary, promise?: PromiseId): Resources {
  const { capacity, lines, kept = [], availableDiskBytes = Infinity } = table;
  const reserved = [...lines, ...kept.filter((one) => one.promise !== promise)];
  const { cpuMillis, memoryBytes, diskBytes } = reserved.reduce(
    (free, one) => subtract(free, one.resources),
    capacity,
  );
  return {
    cpuMillis: Math.max(0, cpuMillis),
    memoryBytes: Math.max(0, memoryBytes),
    ...(diskBytes !== undefined && { diskBytes: Math.max(0, Math.min(diskBytes, availableDiskBytes)) }),
  };
}

/** Returns whether the published port is a fixed number from the spec, not one that the node chooses. */
export function isFixed(published: number | undefined): published is number {
  return published !== undefined && published !== anyPort;
}

/**
 * Returns the host ports that this deployment cannot use, because other promises or processes outside Muster
 * use them.
 */
export function portsInUse(
  table: PromiseTableSummary,
  { deployment, holdsPorts }: Pick<PortNeeds, "holdsPorts"> & { readonly deployment: DeploymentId },
): TakenPort[] {
  const inUse = [...table.takenPorts];
  const isForwarded = table.sharesPorts && holdsPorts !== true;
  for (const line of table.lines)
    if (!isForwarded || line.holdsPorts === true || line.deployment !== deployment)
      for (const port of line.ports)
        if (isFixed(port.published)) inUse.push({ ...placeOf(port), holder: line.holder });
  return inUse;
}

/** The reason why a node could not run a replica with these images. */
export interface RunFailure {
  readonly reason: Cause;
  readonly images: readonly string[];
}
