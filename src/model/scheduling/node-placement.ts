/** The state that decides which replicas a node admits. Nodes report it on request, to predict a failover. */
import type { Resources } from "../deployment/spec.ts";
import { needsOf, usesData } from "../deployment/template.ts";
import type { NodePolicy } from "../fleet/node-policy.ts";
import type { DeploymentName, NodeId } from "../ids.ts";
import { placeOf, type HostPort } from "../network/host-port.ts";
import { isEverywhere } from "./constraints.ts";
import type { PlacementRequest } from "./offers.ts";
import { hasLocalData, type DataFields } from "../storage/replica-data.ts";

/** Where a replica starts after the loss of its node: on any node that fits, on its volume's secondary, or nowhere. */
export const failoverTargets = ["any", "secondary", "none"] as const;

export interface ReplicaNeeds extends Pick<
  PlacementRequest,
  "resources" | "images" | "access" | "runtime" | "place" | "cdiDevices"
> {
  /** Absent if the caller may not read the replica's namespace. */
  readonly deployment?: DeploymentName;
  readonly replica: number;
  /** The fixed ports that the replica binds on its node. Present only with `holdsPorts`. */
  readonly hostPorts?: readonly HostPort[];
  /** The replica is never preempted. */
  readonly isBound?: true;
  readonly failover: (typeof failoverTargets)[number];
}

export interface NodePlacement {
  readonly node: NodeId;
  readonly free: Resources;
  /** How many more replicas the node admits. 0 if its disk is full. */
  readonly freeSlots: number;
  readonly policy?: NodePolicy;
  /** The names of the usable CDI devices. Absent if there are none. */
  readonly cdiDevices?: readonly string[];
  /** False with `--recover-after never`. */
  readonly recovers: boolean;
  /** False with `--standby-images off`. */
  readonly keepsStandbyImages: boolean;
  /** False with `--layer-sharing off`. The node then neither sends images to other nodes nor fetches any from them. */
  readonly sharesImages: boolean;
  /** The duration of the leases of the node's exclusive replicas. */
  readonly leaseMs: number;
  readonly replicas: readonly ReplicaNeeds[];
  /** The next run of each scheduled job that the node leads, unless a run is in progress. */
  readonly nextRuns: readonly ReplicaNeeds[];
  /** The unscheduled replicas of deployments that the node leads, if they follow a replicated volume in a failover. */
  readonly pending: readonly ReplicaNeeds[];
}

export interface PlacementView {
  readonly nodes: readonly NodePlacement[];
  /** The names of the nodes that did not respond, or whose release has no such report. */
  readonly unreachable: readonly string[];
}

/** Returns the part of a replica's needs that follows from its template and its placement rules. */
export function templateNeeds(
  spec: DataFields,
  isJob: boolean,
): Omit<ReplicaNeeds, "deployment" | "replica" | "isBound"> {
  const { template, place } = spec;
  const { ports, holdsPorts, ...needs } = needsOf(template);
  const isReplaced =
    !isEverywhere(place) &&
    (template.copies !== undefined || !hasLocalData(spec)) &&
    (template.restart !== "never" || isJob);
  return {
    ...needs,
    ...(place && { place }),
    ...(holdsPorts && { hostPorts: ports.map(placeOf).filter(({ port }) => port > 0) }),
    failover: isReplaced ? (usesData(template) ? "secondary" : "any") : "none",
  };
}
