/**
 * The port for the overlay network between nodes. The overlay determines which remote replicas this node can
 * reach, and at which addresses.
 *
 * The interface is declarative: the adapter applies the desired state, and repairs it if other software
 * changes the kernel's configuration. Each call replaces the previous value for the same object, and resolves
 * once new connections use the new value.
 *
 * The kernel keeps the configuration across an agent restart, but the adapter remembers nothing. A restarted
 * agent must therefore declare everything again. No earlier configuration is removed until the agent calls
 * `settled`.
 */
import type { MaybeLossy } from "../model/network/lossy-replicas.ts";
import type { Advice } from "../model/problems/advice.ts";
import type { DeploymentId, DeploymentName, NodeId } from "../model/ids.ts";
import type { PacketPlace, BlockingChain, PacketPort } from "../model/network/network-views.ts";
import type { AllowedPorts, Caller } from "../model/network/reach.ts";
import type { PortSpec } from "../model/deployment/spec.ts";
import type { Endpoint } from "./fabric.ts";
import type { Protocol } from "../model/network/protocol.ts";

/** This node's identity and addresses in the overlay. */
export interface OverlayPlace {
  readonly node: NodeId;
  /** The fleet's IPv6 prefix, as returned by `fleetPrefix`. */
  readonly fleetPrefix: string;
  /**
   * The IPv4 range of this node's replicas, such as `10.208.4.0/23`. No other node may have the same block.
   */
  readonly block: string;
}

/** Another node whose replicas this node routes to. */
export interface OverlayPeer {
  readonly node: NodeId;
  /** The node's name, for display. */
  readonly name: string;
  /** The IP address at which the node receives overlay packets. Empty if the node is outbound-only. */
  readonly address: string;
  /** Other source addresses that the peer's packets may have, as on a host with several interfaces. */
  readonly otherAddresses?: readonly string[];
  readonly block: string;
  /** The peer's WireGuard public key, from its `OverlayView`. */
  readonly key?: string;
  /**
   * Forbids plain VXLAN in both directions, so that the path carries nothing without WireGuard. Any other path is
   * plain until both nodes have keys and the peer replies over WireGuard.
   */
  readonly needsEncryption?: true;
  /**
   * The ends of the path that are outbound-only: this node (`local`), the peer (`remote`) or `both`. Such a
   * path works only with WireGuard.
   */
  readonly nat?: "local" | "remote" | "both";
  /** If both ends are outbound-only, the relays that the peer prefers. */
  readonly relays?: readonly NodeId[];
  /** If both ends are outbound-only, the endpoints to try for a direct path, best first. */
  readonly endpoints?: readonly UdpEndpoint[];
  /** True if the peer lacks protocol version 7, and so drops the packets of the fragmenting VXLAN device. */
  readonly isOlder?: boolean;
}

export function isOutboundOnly({ nat }: Pick<OverlayPeer, "nat">): boolean {
  return nat === "remote" || nat === "both";
}

export interface UdpEndpoint {
  /** An IP address. */
  readonly address: string;
  readonly port: number;
}

export interface WireguardEndpoints {
  /** This node's WireGuard port, or undefined if the node has no WireGuard. */
  readonly port: number | undefined;
  /** The source of the latest packet from each outbound-only peer. */
  readonly learned: ReadonlyMap<NodeId, UdpEndpoint>;
}

/** The blocks of other nodes that need special routing. */
export interface OtherBlocks {
  /**
   * The blocks of nodes that belong to the fleet but are not current peers. Connections to these blocks are
   * refused. An address outside every node's block is external, and is routed out of the fleet.
   */
  readonly absent: readonly string[];
  /**
   * The blocks that overlap one of the host's own networks. Traffic from the host itself still goes to the
   * host's network.
   */
  readonly overlapping: readonly string[];
}

/** A replica that accepts connections. */
export interface OverlayReplica extends MaybeLossy {
  readonly replica: number;
  readonly node: NodeId;
  readonly ipv6: string;
  /** Normally within the block of the replica's node. An address outside the block gets its own route. */
  readonly ipv4: string;
}

/** A deployment's virtual addresses and ports, which are load-balanced across its replicas. */
export interface OverlayService {
  readonly deployment: DeploymentId;
  /** The name for display, such as `shop/web`. */
  readonly name: string;
  /** The service address, as computed by `serviceAddress`. */
  readonly ipv6: string;
  /** The backends. If the list is empty, connections are refused immediately, unless `clientsWait` is set. */
  readonly replicas: readonly OverlayReplica[];
  /**
   * Makes clients wait for a backend. While there is none, SYNs and UDP datagrams are dropped, so that clients
   * retransmit them. Unanswered connection attempts are detached from a removed backend before `setService`
   * resolves, so that stopping the backend does not reset them.
   */
  readonly clientsWait?: true;
  /**
   * The host ports that forward to the service. Excludes node-chosen ports, which belong to individual
   * replicas.
   */
  readonly ports: readonly OverlayPort[];
  /**
   * Sends connections that enter through this host, such as on `ports`, to a local replica whenever
   * `replicas` has one.
   */
  readonly prefersOwn?: true;
  /**
   * The additional clients that may connect. By default, only replicas in the deployment's Muster namespace
   * may connect or, for a private deployment, only its own replicas.
   */
  readonly allow?: readonly Caller[];
  /** Like `allow`, but only for these ports of the replicas, whichever address and port the client used. */
  readonly allowPorts?: readonly AllowedPorts[];
  /** Replicas that only an alias may route to. `allow` applies to them. */
  readonly unready?: readonly OverlayReplica[];
  /**
   * Draining replicas get no new connections. `allow` still applies to them, because a proxy drops a backend
   * later than the kernel does.
   */
  readonly draining?: readonly OverlayReplica[];
}

export interface AliasBackend extends OverlayReplica {
  /** The replica's own port. */
  readonly target: number;
}

/**
 * An IPv4 address that is load-balanced across replicas of several services. Set those services first: their
 * routes and access rules apply.
 */
export interface OverlayAlias {
  /** 32 hex digits that differ from the ID of every deployment. */
  readonly id: string;
  /** The name for display, such as `shop/web`. */
  readonly name: string;
  readonly ports: readonly {
    readonly port: number;
    readonly protocol: Protocol;
    readonly backends: readonly AliasBackend[];
  }[];
  /** The backends for all other ports, which are forwarded unchanged. If empty, those ports are refused. */
  readonly replicas: readonly OverlayReplica[];
  /** As for a service. */
  readonly clientsWait?: true;
}

export interface OverlayPort extends PortSpec {
  /** The port admits only private clients, which include `FleetAccess.machines`. */
  readonly isPrivate?: true;
  /** IPv4 connections go to this port of an alias. An alias has no IPv6 address. */
  readonly alias?: { readonly id: string; readonly port: number };
}

export interface ServicePlace {
  /**
   * The service's node-local IPv4 address. The address stays assigned to the service as long as a local
   * client may have cached it.
   */
  readonly ipv4: string;
}

/** The state of the path to another node, according to the latest probes through the tunnel. */
export interface OverlayPath extends Pick<OverlayPeer, "node" | "address" | "nat"> {
  /** The node that forwards this node's packets to the peer. Absent on a direct path. */
  readonly relay?: Pick<OverlayPeer, "node" | "name">;
  /** The peer's UDP port to which packets are sent. */
  readonly port: number;
  /** The round-trip time, or undefined if probes get no reply. */
  readonly roundTripMs: number | undefined;
  /**
   * Whether the peer's packets arrive at this node. If they do but probes get no reply, only the outbound
   * direction is blocked.
   */
  readonly isHeard: boolean;
  readonly isEncrypted: boolean;
  /** This node refuses the path, as for a missing key or a small MTU. `OverlayView.problems` has the remedy. */
  readonly isRefused?: true;
}

/** The overlay's status, as shown by `muster net`. */
export interface OverlayView {
  /** A user-facing reason why this node is not part of the overlay, such as a missing kernel module. */
  readonly problem?: string;
  /**
   * User-facing descriptions of the nodes that this node cannot reach, with reasons. Excludes nodes that
   * merely do not respond.
   */
  readonly problems?: readonly string[];
  /** The paths to all peers that have been probed so far. */
  readonly paths?: readonly OverlayPath[];
  /**
   * Whether traffic to other nodes is encrypted. `partly` means that only traffic to some nodes is encrypted.
   */
  readonly encryption: "none" | "partly" | "wireguard";
  /**
   * The peers with unencrypted traffic, each with a user-facing reason. An entry without `peer` applies to
   * all peers.
   */
  readonly plain?: readonly { readonly peer?: string; readonly reason: string }[];
  /** This node's WireGuard public key, for distribution to its peers. */
  readonly key?: string;
  /** The largest packet that a replica can send to a replica on another node. */
  readonly mtuBytes: number;
  /**
   * Recent repairs of configuration that other software removed or changed. The list is bounded, with the
   * newest last.
   */
  readonly repairs: readonly { readonly atMs: number; readonly what: string }[];
  /** The firewall chains of other software that drop forwarded packets. */
  readonly firewall?: readonly BlockingChain[];
}

/**
 * One step of a packet trace between replicas, on the queried node. A step describes either the kernel's
 * current configuration or the result of sending a real packet.
 */
export interface PacketStep {
  readonly at: PacketPlace;
  readonly passes: boolean;
  /** The TCP connection was refused, and did not time out. */
  readonly isRefused?: true;
  /** A user-facing description of the finding. */
  readonly detail: string;
  /**
   * A suggested fix if the step fails. A `tunnel` step that passes may have a fix too, which is shown if the
   * packets arrive at this node but the sender gets no replies.
   */
  readonly advice?: string;
  /** The commands that `advice` suggests, in structured form. */
  readonly helps?: readonly Advice[];
}

export interface PacketTarget {
  readonly node: NodeId;
  /** The address of a replica, or of the node's fabric. */
  readonly ipv6: string;
  readonly ipv4?: string;
}

/**
 * Selects the part of the path to trace. An `Endpoint` is a replica on this node, and undefined means the
 * node itself.
 */
export type PacketTraceRequest =
  /**
   * From the sender out of this node and through the tunnel. `service` is set if the packet is addressed to
   * the service.
   */
  | {
      readonly part: "leaving";
      readonly from: Endpoint | undefined;
      readonly to: PacketTarget;
      readonly service?: { readonly ipv4: string; readonly ipv6: string };
    }
  /**
   * Listens for packets from another node that gets no replies through the tunnel. That node keeps sending
   * during the check.
   */
  | { readonly part: "tunnel"; readonly from: NodeId }
  | { readonly part: "arriving"; readonly to: Endpoint; readonly port?: PacketPort }
  /** End to end, with an ICMP echo request, or with a connection if a TCP port is given. */
  | {
      readonly part: "whole";
      readonly from: Endpoint | undefined;
      readonly to: PacketTarget;
      readonly port?: PacketPort;
    };

export interface Overlay {
  /**
   * Joins the overlay. Before the first call, replicas can reach only replicas on this node. Call `join`
   * again with a new block if this node loses its block to another node that claimed the same one.
   */
  join(place: OverlayPlace): Promise<void>;
  /** Sets the complete list of peers. Nodes that are not in the list are disconnected. */
  setPeers(peers: readonly OverlayPeer[], blocks?: OtherBlocks): Promise<void>;
  setService(service: OverlayService): Promise<ServicePlace>;
  removeService(deployment: DeploymentId): Promise<void>;
  setAlias(alias: OverlayAlias): Promise<ServicePlace>;
  removeAlias(id: string): Promise<void>;
  /**
   * Closes the TCP connections to these addresses of lost replicas, whether direct or through a service. Clients
   * on this machine get an error at once, if the kernel supports that. Logs a failure instead of rejecting.
   */
  closeConnections(addresses: readonly string[]): Promise<void>;
  /**
   * Returns the IPv4 range of services on this node, such as `10.223.0.0/16`, or undefined until it has been
   * chosen.
   */
  serviceNetwork(): string | undefined;
  /**
   * Sets the network ID of each Muster namespace. Replicas in a namespace without an ID accept no other replica,
   * and reach only deployments that allow them. Until the first call, each namespace has the ID that its name
   * hashes to. Established connections are not affected. A call before `join` takes effect on joining.
   */
  setNetworkIds(ids: ReadonlyMap<string, number>): Promise<void>;
  /**
   * Sets the open Muster namespaces, whose replicas can all reach each other. Replicas in any other namespace
   * accept connections only from their own namespace, from clients in `allow`, and through published ports.
   * Established connections are not affected. A call before `join` takes effect on joining.
   */
  setOpenNamespaces(namespaces: readonly string[]): Promise<void>;
  /**
   * Sets the private deployments. A private deployment's replicas accept connections only from each other,
   * from clients in `allow`, and through published ports. Their own namespace and open namespaces get no
   * access. Established connections are not affected. A call before `join` takes effect on joining.
   */
  setPrivateDeployments(deployments: readonly DeploymentName[]): Promise<void>;
  /**
   * Sets the blocks of dead nodes. The services and aliases that an earlier agent run has left, and that this run
   * has not set, use no replica in these blocks. Has no effect after `settled`.
   */
  setDeadBlocks(blocks: readonly string[]): Promise<void>;
  /**
   * Signals that the agent has declared the complete desired state since it started, so configuration left
   * from earlier agent runs may be removed.
   */
  settled(): Promise<void>;
  /**
   * Removes all overlay configuration from the host, including that of earlier agent runs. Called when the
   * node leaves the fleet.
   */
  leave(): Promise<void>;
  view(): Promise<OverlayView>;
  /** Returns `OverlayView.key` without the cost of a whole view. */
  wireguardKey(): Promise<string | undefined>;
  wireguardEndpoints(): Promise<WireguardEndpoints>;
  /**
   * Calls `changed` whenever a peer stops or resumes responding through the overlay, a path through NAT
   * first responds or moves, a path becomes encrypted, or this node's key changes. The view already reflects the change.
   */
  watchPaths(changed: () => void): void;
  /** Probes all peers through the tunnel, so that the next view is current. Takes at most two seconds. */
  measure(): Promise<void>;
  /**
   * Traces a packet on this node, and returns the steps up to and including the first that blocks it.
   * Requires `join`.
   */
  trace(request: PacketTraceRequest): Promise<readonly PacketStep[]>;
  /**
   * Calls `open` in the network namespace where replicas send DNS queries. Replicas can reach the sockets
   * that `open` creates synchronously.
   */
  within<T>(open: () => T): T;
}
