/** API response types for the overlay network and DNS names. */
import { helpsField, type Advice, type Advised } from "../problems/advice.ts";
import type { DeploymentId, GroupId, NodeId } from "../ids.ts";
import type { AliasMap, AllowedPorts, Caller } from "./reach.ts";
import type { OpenEnum } from "../open-enum.ts";
import type { NamespaceUse, Quota } from "../quota/quota.ts";
import type { Protocol } from "./protocol.ts";

/** A published port that is not routed to its deployment on a node. */
export interface HeldPortView {
  readonly port: number;
  readonly protocol: OpenEnum<Protocol>;
  /** Absent if the port is published on every address. */
  readonly address?: string;
  readonly namespace: string;
  readonly name: string;
  /** A human-readable description of what occupies the port. */
  readonly holder: string;
}

/** A peer that does not respond through the tunnel. */
export interface UnresponsivePeerView {
  readonly node: NodeId;
  readonly nodeName: string;
  /** Empty if the peer is outbound-only. */
  readonly address: string;
  /** The peer's UDP port to which packets are sent. */
  readonly port: number;
  /** Whether the peer's own packets arrive, in which case only the outbound direction is blocked. */
  readonly isHeard: boolean;
}

/** A link on which a node's pings or their replies are lost. */
export interface LossyLinkView {
  readonly node: NodeId;
  readonly nodeName: string;
  /** The share of recent pings without a reply. It falls to 0 shortly before the link counts as recovered. */
  readonly percent: number;
  /** Whether the peer's replicas get no new connections from this node while others are ready. */
  readonly isAvoided: boolean;
}

/** The path of an outbound-only node's replica traffic to a peer. */
export interface NatPathView {
  readonly node: NodeId;
  readonly nodeName: string;
  /** `direct` leads to a reachable node. `punched` and `relayed` lead to another outbound-only node. */
  readonly kind: OpenEnum<"direct" | "punched" | "relayed">;
  /** The name of the relay of a `relayed` path. */
  readonly relayName?: string;
}

/** A host firewall chain that drops or rejects traffic that is forwarded for replicas. */
export interface BlockingChain {
  /** Family, table and chain, such as `ip filter FORWARD`. */
  readonly chain: string;
  /** Whether the chain blocks inbound traffic to published ports. */
  readonly stopsIn: boolean;
  /** Whether the chain blocks outbound traffic from replicas, or the replies to that traffic. */
  readonly stopsOut: boolean;
}

export interface NodeNetworkView {
  readonly node: NodeId;
  readonly nodeName: string;
  /** The address at which the node receives tunnel packets. Absent if outbound-only or a single node. */
  readonly address?: string;
  /**
   * The IPv4 block of the node's replicas, such as `10.208.4.0/23`. Absent while the node is not in the
   * overlay network.
   */
  readonly block?: string;
  /** Whether traffic to peers is encrypted. `partly` means that only traffic to some peers is encrypted. */
  readonly encryption: OpenEnum<"none" | "partly" | "wireguard">;
  /** The peers with unencrypted traffic, and why. An entry without `peer` applies to all peers. */
  readonly plain?: readonly { readonly peer?: string; readonly reason: string }[];
  /** The largest packet that a replica can send to a replica on another node. */
  readonly mtuBytes: number;
  /**
   * Round-trip time through the tunnel, from the node that serves the API request to this node. Absent if
   * this node does not reply, or if it serves the request itself.
   */
  readonly roundTripMs?: number;
  /** Present only on an outbound-only node: its working paths. All paths of other nodes are direct. */
  readonly paths?: readonly NatPathView[];
  /** Peers that do not respond to this node through the tunnel. */
  readonly silent?: readonly UnresponsivePeerView[];
  /** Absent if no link of this node loses packets. */
  readonly lossyLinks?: readonly LossyLinkView[];
  /** Human-readable problems: why the node is not in the network, or which peers it cannot reach and why. */
  readonly problems: readonly string[];
  /** The commands that `problems` suggest, in structured form. */
  readonly helps?: readonly Advice[];
  /** Network settings that other software removed or changed and Muster restored, newest last. */
  readonly repairs: readonly { readonly atMs: number; readonly what: string }[];
  readonly heldPorts: readonly HeldPortView[];
  /** Absent if no blocking chain was found. */
  readonly firewall?: readonly BlockingChain[];
  /** All host addresses at which the node may be reached. Absent if the node does not report them. */
  readonly addresses?: readonly string[];
}

/** A namespace of the fleet, or a pattern that has a quota. */
export interface NamespaceView {
  readonly name: string;
  /** Whether the namespace is open. Replicas in open namespaces can reach each other. */
  readonly isOpen: boolean;
  readonly deployments: number;
  /** The number of shared replicated volumes. Absent if there are none. */
  readonly replicatedVolumes?: number;
  /** `quota` and `use` are absent if the namespace has no quota of its own. */
  readonly quota?: Quota;
  readonly use?: NamespaceUse;
}

/** The response to opening or closing a namespace, or setting its quota. */
export interface NamespaceChange extends Pick<NamespaceView, "quota" | "use"> {
  readonly name: string;
  readonly isOpen: boolean;
  /** False if the request changed nothing. */
  readonly changed: boolean;
  /**
   * Namespaces that still have access, because their packets cannot be distinguished from this namespace's.
   */
  readonly alike?: readonly string[];
  /** Says that the change may conflict, on a node that reaches exactly half of the fleet. */
  readonly notes?: readonly string[];
  /**
   * For a quota change: the nodes that have not confirmed the new quota. All other nodes already enforce it.
   */
  readonly unreachable?: readonly string[];
  /** With partial views, the share of the fleet that confirmed, from 0 to 1. `unreachable` may then omit nodes. */
  readonly confirmedShare?: number;
  /** The time within which every reachable node applies the change. */
  readonly withinMs: number;
}

export interface NetworkView {
  /** The open namespaces that the responding node knows. Absent if it knows none. */
  readonly openNamespaces?: readonly string[];
  readonly nodes: readonly NodeNetworkView[];
  /** Names of the nodes that did not respond. */
  readonly unreachable: readonly string[];
  /** Ports that are published on an address that no responding node has. */
  readonly absentPorts?: readonly AbsentPortView[];
}

/** The result of a test connection on the path from a replicated volume's primary to its secondary. */
export interface CopyLinkView {
  /** `from` and `to` are node names. */
  readonly from: string;
  readonly to: string;
  /** False if either node is outside the overlay, so that the link uses the machines' own addresses. */
  readonly usesOverlay: boolean;
  readonly passes: boolean;
}

export interface AbsentPortView {
  readonly port: number;
  readonly protocol: Protocol;
  readonly address: string;
  readonly namespace: string;
  readonly name: string;
}

/** The result of resolving a DNS name as a replica would. */
export interface NameView {
  readonly query: string;
  /** The namespace of the querying replica. */
  readonly from: string;
  readonly records: readonly { readonly type: string; readonly value: string }[];
  /** The deployment that the addresses belong to. */
  readonly namespace: string;
  readonly name: string;
  readonly deployment: DeploymentId;
  /** Other deployments that share the name, such as `shop/db`. Absent if there are none. */
  readonly others?: readonly string[];
  /** The callers in the querying namespace that may connect. Absent if all may. */
  readonly callers?: readonly Caller[];
  /** Further callers in the querying namespace that may connect to some ports. */
  readonly callerPorts?: readonly AllowedPorts[];
  /** Set for an alias map: each deployment that has the alias. The other fields describe the first. */
  readonly members?: readonly (Pick<NameView, "name" | "callers" | "callerPorts" | "replicas"> & {
    readonly alias: AliasMap;
  })[];
  /** The replicas that accept connections, as the responding node knows them. */
  readonly replicas: readonly {
    readonly replica: number;
    readonly nodeName: string;
    readonly ipv4: string;
    readonly ipv6: string;
  }[];
  /** The cohort that provided this data, and the log index that it reflects. */
  readonly group: GroupId;
  readonly index: number;
  /**
   * Whether the responding node receives updates from the deployment's leader. If not, this is the last known
   * state.
   */
  readonly isFresh: boolean;
}

/**
 * The checkpoints of a packet trace. `way` is an end-to-end test with a real packet. `rules` means that
 * namespace isolation blocked the test packet.
 */
export const packetPlaces = [
  "interface",
  "machine",
  "service",
  "fabric",
  "tunnel",
  "program",
  "way",
  "rules",
] as const;
export type PacketPlace = (typeof packetPlaces)[number];

/** One step of a packet's path, as reported by the node on which the step happens. */
export interface TraceStepView {
  readonly nodeName: string;
  /** `agent` means that the node gave no report. */
  readonly at: OpenEnum<PacketPlace | "agent">;
  readonly passes: boolean;
  readonly detail: string;
  /** The TCP connection was refused, and did not time out. */
  readonly isRefused?: true;
  /** The suggested fix if the packet does not pass. */
  readonly advice?: string;
  /** The commands that `advice` suggests, in structured form. */
  readonly helps?: readonly Advice[];
}

/** Converts a hint to a step's fields, where the text is called `advice`. */
export function stepAdvice({ next, helps }: Advised): Pick<TraceStepView, "advice" | "helps"> {
  return { advice: next, ...helpsField(helps) };
}

/** The result of tracing a packet to each of the target's replicas. */
export interface TraceView {
  /** Such as `shop/web/1`, or a node's name. */
  readonly from: string;
  readonly to: string;
  readonly paths: readonly {
    readonly to: string;
    readonly nodeName: string;
    readonly passes: boolean;
    /** The steps up to the first that blocks the packet. */
    readonly steps: readonly TraceStepView[];
  }[];
  /** The number of further replicas that were not traced. */
  readonly others: number;
}

export interface PacketPort {
  readonly number: number;
  readonly protocol: Protocol;
}
