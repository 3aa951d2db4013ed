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
  /** The address families on which the replica listens. Undefined until the node has checked. */
  readonly families?: readonly AddressFamily[];
}

/**
 * The endpoint of one replica. The IPv6 address is not sent, because subscribers derive it from the fleet
 * prefix, the deployment id and the replica number (see `replicaAddress`).
 */
export interface ReplicaEndpoint {
  readonly replica: number;
  readonly node: NodeId;
  /** Undefined if the node is not in the overlay network. The replica is then reachable only on that node. */
  readonly network?: ReplicaNetwork;
  /** Identifies the replica's promise. Present only if the deployment has `programs`. */
  readonly instance?: string;
}

/** The machines of a shared replicated volume. */
export interface VolumeNodes {
  /** The node that has promised to mount the volume. Absent during a move or a failover. */
  readonly primary?: NodeId;
  readonly secondary?: NodeId;
  /** The nodes whose copies have every acknowledged write. */
  readonly current: readonly NodeId[];
}

/** A deployment's endpoints, together with the aliases and access rules from its spec. */
export interface DeploymentEndpoints extends Reach {
  readonly deployment: DeploymentId;
  readonly namespace: string;
  readonly name: string;
  readonly group: GroupId;
  readonly epoch: number;
  /**
   * The log index that this endpoint list reflects. Within one Raft group, the list with the higher index is
   * newer.
   */
  readonly index: number;
  /** Wall-clock time at which the deployment was created. */
  readonly declaredMs: number;
  /** The ports of all containers in the desired template. */
  readonly ports: readonly PortSpec[];
  /**
   * When each of `ports` was first published. If two deployments publish the same port, the deployment that
   * published first gets the port. If absent, `declaredMs` applies to all ports.
   */
  readonly portsClaimedMs?: readonly number[];
  /** Startup progress, set only while `replicas` is empty. Absent if no replica has been started. */
  readonly progress?: Progress;
  /** Version status for deployments that wait for this one. */
  readonly version?: ListedVersion;
  /**
   * The spec's `programs` field: the programs, such as the ingress, that receive this deployment's route. The
   * programs' names also appear in `allow`.
   */
  readonly programs?: Programs;
  /** Whether the template has the field `api`. Set only if the deployment has `programs`. */
  readonly hasApi?: true;
  /** Whether only operators may change the deployment. */
  readonly hasHostAccess?: true;
  /**
   * Running replicas that are not in `replicas`, because they are not ready or are about to be stopped. Set
   * only if the deployment has `programs` or `allowPorts`, or has `aliasMaps` and restricts its callers.
   */
  readonly draining?: readonly ReplicaEndpoint[];
  /** Replicas that have an address but are not ready. Set only if an alias includes such replicas. */
  readonly unready?: readonly ReplicaEndpoint[];
  /** The template's `hostname`. Set only if the deployment has `aliasMaps`. */
  readonly hostname?: string;
  /** The target of a document's alias. */
  readonly canonicalName?: string;
  /** The sleep policy's `waitMs`. Set only if the deployment may sleep. */
  readonly waitMs?: number;
  /**
   * Whether clients wait, for up to `waitMs`, when no replica is ready. Absent if the deployment is stopped,
   * or if a replica has failed to wake in time.
   */
  readonly clientsWait?: true;
  /** Set only for the holder of a shared replicated volume. */
  readonly volumeNodes?: VolumeNodes;
  /** The spec's field. Connections to a replica that was removed from a dead node get no grace period. */
  readonly failover?: "fast";
  /** The replicas use a shared replicated volume, so a ready replica proves that no other node can write to it. */
  readonly followsVolume?: true;
  /** The address of the template's `floatingIp`, which every node counts as a machine's. */
  readonly floatingIp?: string;
  /** The ready replicas, sorted by replica number. */
  readonly replicas: readonly ReplicaEndpoint[];
}
