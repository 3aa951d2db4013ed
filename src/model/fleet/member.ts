/** Membership records: the metadata that a node gossips about itself, and its status as the fleet sees it. */
import type { LabelsAndTaints } from "./labels-and-taints.ts";
import type { Outages } from "./outages.ts";
import type { Maintenance } from "./maintenance.ts";
import type { ResourceWarning } from "../usage/warnings.ts";

/**
 * `suspect`: a probe failed, and the node has not refuted the suspicion yet. `dead`: the suspicion timed out.
 * `left`: the node left gracefully. A dead or left node may return under the same id.
 */
export const memberStatuses = ["alive", "suspect", "dead", "left"] as const;
export type MemberStatus = (typeof memberStatuses)[number];

/**
 * Conditions that a node reports itself, because probes cannot detect them.
 * - `leaving`: the node is about to leave the fleet.
 * - `stalled`: the node's local database rejects writes, so the node cannot decide, start or stop anything.
 * - `lost`: the node has been stalled for so long that its replicas are rescheduled.
 * - `cordoned` and `draining`: set by a user (`Availability`).
 */
export const memberConditions = ["leaving", "stalled", "lost", "cordoned", "draining"] as const;
export type MemberCondition = (typeof memberConditions)[number];

/**
 * `open`: the node accepts replicas. `cordoned`: the node accepts no new replicas. `draining`: like
 * `cordoned`, and replicas that can move are moved to other nodes.
 */
export const availabilities = ["open", "cordoned", "draining"] as const;
export type Availability = (typeof availabilities)[number];

/**
 * The number of address blocks in the default range (`node/network/blocks/address-blocks.ts`). A higher block number is
 * gossiped in `farBlock`.
 */
export const usualBlocks = 2_048;
/** Maximum number of host networks that a node gossips. */
export const gossipedNetworksMax = 8;
/** Maximum number of subscribers to which a node with a partial view pushes its record. Others poll. */
export const subscribersMax = 4_096;
/** The most addresses in a member record or an invite. Peers reject more. */
export const addressesMax = 16;

/**
 * Coarse hints about a node, by which the leader filters nodes before requesting offers. Keep this type
 * small, because it is gossiped.
 */
export interface MemberMeta extends Maintenance {
  readonly zone?: string;
  /** As in OCI platform names: `amd64`, `arm64`. */
  readonly architecture?: string;
  /** `labels` is gossiped even if empty. `taints` is omitted if empty. */
  readonly labels?: LabelsAndTaints["labels"];
  readonly taints?: LabelsAndTaints["taints"];
  /** The node's runtimes (runtimes/advertised.ts). */
  readonly runtimeBits?: number;
  /** The node has a record of loaded images. */
  readonly hasLoadedImages?: true;
  /** The agent's version, for display. */
  readonly version?: string;
  readonly capacityCpuMillis?: number;
  readonly capacityMemoryBytes?: number;
  readonly freeCpuMillis: number;
  readonly freeMemoryBytes: number;
  /** Disk space for reservations. */
  readonly disk?: readonly [freeBytes: number, capacityBytes: number];
  readonly outages?: Outages;
  /** The number of replicas that the node has promised. */
  readonly promises?: number;
  readonly condition?: MemberCondition;
  /** The agent has stopped on request, and has left its containers running. */
  readonly isRestarting?: true;
  /**
   * The index of the block of IPv4 addresses that the node assigns to its replicas
   * (`node/network/blocks/address-blocks.ts`).
   */
  readonly block?: number;
  /** Replaces `block` for a block outside the default range. */
  readonly farBlock?: number;
  /** The host's IPv4 networks, such as `10.212.0.0/16`, which blocks must not overlap. */
  readonly networks?: readonly string[];
  /** The IP addresses of the machine that the node does not advertise. Since protocol 7. */
  readonly otherAddresses?: readonly string[];
  /**
   * The WireGuard key with which peers encrypt traffic to this node's replicas. Gossiped with the block.
   * Absent if the node cannot encrypt.
   */
  readonly wireguard?: string;
  /** A host firewall drops traffic that is forwarded for replicas. */
  readonly hasFirewall?: true;
  readonly warnings?: readonly ResourceWarning[];
  /** The `host:port` to which the metrics server is bound. */
  readonly metricsListen?: string;
  /**
   * The IDs of the members that relay traffic to this node, the preferred one first. Present only on an
   * outbound-only node, to which other members cannot connect.
   */
  readonly relays?: readonly string[];
  /** Identifies the node's generation of fleet keys (`markOf`). Absent while it has the initial keys. */
  readonly keys?: string;
  /**
   * A boot id, generated at each start of the agent. Peers detect a restart by a new boot id, so idle Raft
   * groups need no heartbeats to detect that this node restarted.
   */
  readonly life?: number;
  /** The node has just joined, and may not know the fleet's state yet. */
  readonly isNew?: true;
  /** Lowest and highest wire protocol version the node speaks. */
  readonly protocolVersions: readonly [min: number, max: number];
}

/** The fields that describe a node's host network. */
export type HostNetworkMeta = Pick<MemberMeta, "hasFirewall" | "networks">;

/** One node of the fleet, as gossiped. */
export interface MemberRecord {
  /** 32 lower-case hex digits. */
  readonly id: string;
  readonly name: string;
  /** `host:port`, the preferred one first; never empty. */
  readonly addresses: readonly string[];
  /**
   * The SWIM incarnation number, which only the node itself raises. The record with the greater incarnation
   * is the newer one.
   */
  readonly incarnation: number;
  readonly status: MemberStatus;
  readonly meta: MemberMeta;
}

/** Compares node names case-insensitively, like host names. */
export function isSameName(a: string, b: string): boolean {
  return a.toLowerCase() === b.toLowerCase();
}

/** Returns the nodes that match a name. An exact match takes precedence over a case-insensitive one. */
export function nodesNamed<Node extends { readonly name: string }>(
  nodes: readonly Node[],
  wanted: string,
): readonly Node[] {
  const exact = nodes.filter(({ name }) => name === wanted);
  return exact.length > 0 ? exact : nodes.filter(({ name }) => isSameName(name, wanted));
}

export function isUp({ status }: Pick<MemberRecord, "status">): boolean {
  return status === "alive" || status === "suspect";
}

/** How long the fleet waits for an agent that has announced its restart, while its machine responds. */
export const plannedRestartMs = 60_000;

/** Returns whether the fleet still waits for the member's agent to return from a planned restart. */
export function isRestarting(member: MemberRecord | undefined): boolean {
  return member?.meta.isRestarting === true && isUp(member);
}

/** Returns whether the member's containers may run without an agent, by its last announcement. */
export function isAgentStopped({ status, meta }: MemberRecord): boolean {
  return meta.isRestarting === true && meta.shutdown === undefined && status !== "left";
}

/** Returns whether a planned restart makes the member unreachable: its own, or that of its last working relay. */
export function isAwayForRestart(
  member: MemberRecord | undefined,
  known: (id: MemberRecord["id"]) => MemberRecord | undefined,
): boolean {
  if (member === undefined || !isUp(member)) return false;
  const relays = member.meta.relays?.map(known) ?? [];
  const hasWorkingRelay = relays.some((relay) => relay?.status === "alive" && !isRestarting(relay));
  return isRestarting(member) || (!hasWorkingRelay && relays.some(isRestarting));
}
