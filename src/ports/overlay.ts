/**
 * The network between machines: which replicas elsewhere are reached from here, and by which addresses.
 *
 * It is told what is wanted and makes it so, and goes on doing so: what somebody else removes from the kernel comes back.
 * Each call replaces what an earlier one said of the same thing, and resolves when new connections go that way.
 * What was told survives the agent in the kernel, not in here: an agent that starts tells all of it again, and until `settled`
 * nothing that the one before had set up is taken away.
 */
import type { Advice } from "../model/advice.ts";
import type { DeploymentId, DeploymentName, NodeId } from "../model/ids.ts";
import type { PacketPlace, StoppingChain, PacketPort } from "../model/network/network-views.ts";
import type { Caller } from "../model/network/reach.ts";
import type { PortSpec } from "../model/spec.ts";
import type { Endpoint } from "./fabric.ts";

/** Where this node stands among the others. */
export interface OverlayPlace {
  readonly node: NodeId;
  /** The fleet's, as `fleetPrefix` makes it. */
  readonly fleetPrefix: string;
  /** The IPv4 addresses of its replicas, such as `10.208.4.0/23`; no other node has them. */
  readonly block: string;
}

/** Another machine whose replicas are reached. */
export interface OverlayPeer {
  readonly node: NodeId;
  /** For people. */
  readonly name: string;
  /** An IP address at which its machine takes the overlay's packets. */
  readonly address: string;
  /** Further ones from which its packets may come, as a machine with several links has. */
  readonly otherAddresses?: readonly string[];
  readonly block: string;
  /** As its own overlay's view has it. Without one, packets to it are not encrypted. */
  readonly key?: string;
}

/** What is to be known of other nodes' blocks beside who has which. */
export interface OtherBlocks {
  /** Of members that are away: their addresses are refused. An address of no member's block is somebody else's, and is led out. */
  readonly absent: readonly string[];
  /** Those that overlap a network of the machine: the machine itself goes on reaching that network. */
  readonly overlapping: readonly string[];
}

/** One replica that takes connections. */
export interface OverlayReplica {
  readonly replica: number;
  readonly node: NodeId;
  readonly ipv6: string;
  /** As a rule of its node's block; one that is not has a route of its own. */
  readonly ipv4: string;
}

/** A deployment by the addresses that lead to any of its replicas. */
export interface OverlayService {
  readonly deployment: DeploymentId;
  /** For people, such as `shop/web`. */
  readonly name: string;
  /** As `serviceAddress` computes it. */
  readonly ipv6: string;
  /** Without one, connections are refused at once. */
  readonly replicas: readonly OverlayReplica[];
  /** Ports of this machine that lead there. Those that a node chooses are each replica's own, and not among them. */
  readonly ports: readonly PortSpec[];
  /** What comes by this machine, as by those ports, goes to a replica of this node while `replicas` has one. */
  readonly prefersOwn?: true;
  /** Who reaches it beside its own namespace, or its own replicas where it is private. */
  readonly allow?: readonly Caller[];
  /** Nobody is led to these, and `allow` still holds for them: a program lets go of a replica after the kernel has. */
  readonly draining?: readonly OverlayReplica[];
}

export interface ServicePlace {
  /** Means something on this node only, and stays the service's for as long as anything here may remember it. */
  readonly ipv4: string;
}

/** The way to another machine, as its answers through the tunnel told last. */
export interface OverlayWay {
  readonly node: NodeId;
  readonly address: string;
  /** UDP port of that machine that packets go to. */
  readonly port: number;
  /** There and back; undefined when nothing comes back. */
  readonly roundTripMs: number | undefined;
  /** Packets of its own arrive here. Where nothing comes back all the same, the way there is closed, and not the way back. */
  readonly isHeard: boolean;
}

/** What `muster net` shows of it. */
export interface OverlayView {
  /** Why this node has no part in it, in words for people: a module that the kernel lacks. */
  readonly problem?: string;
  /** For people: which machines this one does not reach, and why; without those that just do not answer. */
  readonly problems?: readonly string[];
  /** To all others that were asked already. */
  readonly ways?: readonly OverlayWay[];
  /** Whether what is sent to the others is encrypted; `partly`: to some of them. */
  readonly encryption: "none" | "partly" | "wireguard";
  /** To whom it is not, with the reason in words for people; without a peer, it is why nothing is. */
  readonly plain?: readonly { readonly peer?: string; readonly reason: string }[];
  /** For the others to know, who encrypt by it. */
  readonly key?: string;
  /** Largest packet that a replica sends to one on another machine. */
  readonly mtuBytes: number;
  /** What somebody else had removed or changed, and is back: newest last, a bounded number. */
  readonly repairs: readonly { readonly atMs: number; readonly what: string }[];
  /** Chains of others that drop what the machine forwards. */
  readonly firewall?: readonly StoppingChain[];
}

/**
 * One step of a packet's way from replica to replica, on the machine that is asked: what its kernel has at the moment, or what became
 * of a real packet.
 */
export interface PacketStep {
  readonly at: PacketPlace;
  readonly passes: boolean;
  /** What was found, in words for people. */
  readonly detail: string;
  /** What to do where it does not pass; of the tunnel's packets that arrive, where their answers do not. */
  readonly advice?: string;
  /** The commands that `advice` names, as data. */
  readonly helps?: readonly Advice[];
}

export interface PacketTarget {
  readonly node: NodeId;
  /** Of a replica, or of the node's fabric. */
  readonly ipv6: string;
  readonly ipv4?: string;
}

/** Which part of the way is looked at. A replica is one of this node; undefined is the node itself. */
export type PacketQuestion =
  /** From its sender to the end of this node, and through the tunnel. `service`: its address was the one that was asked for. */
  | {
      readonly part: "leaving";
      readonly from: Endpoint | undefined;
      readonly to: PacketTarget;
      readonly service?: { readonly ipv4: string; readonly ipv6: string };
    }
  /** Whether anything comes from another node, which hears no answer, and sends again meanwhile. */
  | { readonly part: "tunnel"; readonly from: NodeId }
  | { readonly part: "arriving"; readonly to: Endpoint; readonly port?: PacketPort }
  /** All of it: an echo request, or a connection where there is a port of TCP. */
  | {
      readonly part: "whole";
      readonly from: Endpoint | undefined;
      readonly to: PacketTarget;
      readonly port?: PacketPort;
    };

export interface Overlay {
  /** Before it, replicas reach each other on this node only. Again with another block when this one was lost to another node. */
  join(place: OverlayPlace): Promise<void>;
  /** All there are; who is not among them is cut off. */
  setPeers(peers: readonly OverlayPeer[], blocks?: OtherBlocks): Promise<void>;
  setService(service: OverlayService): Promise<ServicePlace>;
  removeService(deployment: DeploymentId): Promise<void>;
  /** Where services have their IPv4 addresses on this node, such as `10.223.0.0/16`; undefined until that is chosen. */
  serviceNetwork(): string | undefined;
  /**
   * Replicas of these namespaces reach each other. Those of any other one are reached from their own, by whom their service allows, and by
   * published ports. Connections that are open go on. Told before `join`, it holds from then on.
   */
  setOpenNamespaces(namespaces: readonly string[]): Promise<void>;
  /**
   * Replicas of these are reached by each other, by whom their service allows, and by published ports: not by the rest of their namespace, nor by
   * open ones. Connections that are open go on. Told before `join`, it holds from then on.
   */
  setPrivateDeployments(deployments: readonly DeploymentName[]): Promise<void>;
  /** All that is wanted has been told once since this agent started: the rest may go. */
  settled(): Promise<void>;
  /** The node leaves the fleet: nothing of it stays on the machine, also not of what an earlier agent had set up. */
  leave(): Promise<void>;
  view(): Promise<OverlayView>;
  /** `changed` is called each time that another machine falls silent in the overlay, or answers again: `ways` has it then. */
  watchWays(changed: () => void): void;
  /** Asks all others through the tunnel, for a view that is true now; takes two seconds at most. */
  measure(): Promise<void>;
  /** How far a packet gets on this machine: the steps up to the first that does not let it pass. After `join`. */
  trace(question: PacketQuestion): Promise<readonly PacketStep[]>;
  /** Calls `open` where replicas ask for names: sockets that it opens before it returns are theirs to reach. */
  within<T>(open: () => T): T;
}
