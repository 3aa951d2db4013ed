/** The endpoints of a deployment's replicas, as its cohort sends them to subscribers. */
import type { Programs } from "../deployment/programs.ts";
import type { DeploymentId, GroupId, NodeId } from "../ids.ts";
import type { Progress } from "../deployment/start-order.ts";
import type { Reach } from "./reach.ts";
import type { PortSpec } from "../deployment/spec.ts";
import type { ListedVersion } from "../deployment/update-order.ts";

export const addressFamilies = ["ipv4", "ipv6"] as const;
export type AddressFamily = (typeof addressFamilies)[number];

/** The network details that a node reports for one of its replicas. */
export interface ReplicaNetwork {
  /** An address from the node's block, reachable from other nodes. */
  readonly ipv4: string;
  /** The address families on which the replica listens. Undefined until they have been checked. */
  readonly families?: readonly AddressFamily[];
}

/** One replica that is ready. Its IPv6 address is computed. */
export interface ReplicaEndpoint {
  readonly replica: number;
  readonly node: NodeId;
  /** Undefined if the node is not in the overlay network. The replica is then reachable only on that node. */
  readonly network?: ReplicaNetwork;
  /** Identifies the replica's promise. Present only if the deployment has `programs`. */
  readonly instance?: string;
}

/** A deployment's endpoints, together with the aliases and access rules from its spec. */
export interface DeploymentEndpoints extends Reach {
  readonly deployment: DeploymentId;
  readonly namespace: string;
  readonly name: string;
  readonly group: GroupId;
  readonly epoch: number;
  /** The log index that this list reflects. Within a group, a higher index is newer. */
  readonly index: number;
  /** Wall-clock time at which the deployment was created. */
  readonly declaredMs: number;
  /** The ports of all containers in the desired template. */
  readonly ports: readonly PortSpec[];
  /**
   * When each of `ports` was first published. The older of two claims gets the port. Defaults to `declaredMs`
   * for all.
   */
  readonly portsClaimedMs?: readonly number[];
  /** The deployment's progress while no replica is listed. Absent if nothing was started. */
  readonly progress?: Progress;
  /** Version status for deployments that wait for this one. Absent if the leader runs an earlier release. */
  readonly version?: ListedVersion;
  /** The names of these programs also appear in `allow`. */
  readonly programs?: Programs;
  /** Only with `programs`: the template has the field `api`. */
  readonly hasApi?: true;
  /** Only with `programs`: replicas that run and are not listed, because they are not ready or about to be stopped. */
  readonly draining?: readonly ReplicaEndpoint[];
  /** By replica. */
  readonly replicas: readonly ReplicaEndpoint[];
}
