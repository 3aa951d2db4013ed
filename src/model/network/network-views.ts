/** What the API answers of the network between machines, and of names. */
import { helpsField, type Advice, type Advised } from "../advice.ts";
import type { DeploymentId, GroupId, NodeId } from "../ids.ts";
import type { Caller } from "./reach.ts";
import type { Protocol } from "../spec.ts";
import type { Told } from "../told.ts";
import type { NamespaceUse, Quota } from "../quota/quota.ts";

/** A published port that does not lead to its deployment on a node. */
export interface HeldPortView {
  readonly port: number;
  readonly protocol: Told<Protocol>;
  /** Absent: on every address. */
  readonly address?: string;
  readonly namespace: string;
  readonly name: string;
  /** Who has it there, in words for people. */
  readonly holder: string;
}

/** A machine from which nothing comes back. */
export interface SilentPeerView {
  readonly node: NodeId;
  readonly nodeName: string;
  readonly address: string;
  /** UDP port of that machine that packets go to. */
  readonly port: number;
  /** Its own packets arrive: the way there is closed, and not the way back. */
  readonly isHeard: boolean;
}

/** A chain of a machine's firewall that drops or rejects what the machine forwards for replicas. */
export interface StoppingChain {
  /** Family, table and chain, such as `ip filter FORWARD`. */
  readonly chain: string;
  /** What others send to published ports. */
  readonly stopsIn: boolean;
  /** What replicas send out of the fleet, or the answers. */
  readonly stopsOut: boolean;
}

export interface NodeNetworkView {
  readonly node: NodeId;
  readonly nodeName: string;
  /** Where its machine takes the packets of others; absent for the only one. */
  readonly address?: string;
  /** The IPv4 addresses of its replicas, such as `10.208.4.0/23`; absent while it has no part in the network. */
  readonly block?: string;
  /** Whether what is sent to the others is encrypted; `partly`: to some of them. */
  readonly encryption: Told<"none" | "partly" | "wireguard">;
  /** To whom it is not, and why; without a peer, it is why nothing is. */
  readonly plain?: readonly { readonly peer?: string; readonly reason: string }[];
  /** Largest packet that a replica sends to one on another machine. */
  readonly mtuBytes: number;
  /** From the node that answers to it and back, through the tunnel; absent where nothing comes back, and for the first one. */
  readonly roundTripMs?: number;
  /** Machines that do not answer it through the tunnel. */
  readonly silent?: readonly SilentPeerView[];
  /** In words for people: why it has no part, which machines it does not reach, and why. */
  readonly problems: readonly string[];
  /** The commands that `problems` name, as data. */
  readonly helps?: readonly Advice[];
  /** What somebody else had removed or changed, and is back; the newest last. */
  readonly repairs: readonly { readonly atMs: number; readonly what: string }[];
  readonly heldPorts: readonly HeldPortView[];
  /** Absent where none is seen. */
  readonly firewall?: readonly StoppingChain[];
  /** All that its machine has for itself, by which others may reach it; absent where it does not say. */
  readonly addresses?: readonly string[];
}

/** A namespace of the fleet. */
export interface NamespaceView {
  readonly name: string;
  /** Its replicas and those of all other open ones reach each other. */
  readonly isOpen: boolean;
  readonly deployments: number;
  /** Both are absent where it has no quota. */
  readonly quota?: Quota;
  readonly use?: NamespaceUse;
}

/** The answer to who opens or closes one, or sets its quota. */
export interface NamespaceChange extends Pick<NamespaceView, "quota" | "use"> {
  readonly name: string;
  readonly isOpen: boolean;
  /** False when it was so already. */
  readonly changed: boolean;
  /** Namespaces that come in all the same: their packets cannot be told from its own. */
  readonly alike?: readonly string[];
  /** Of a quota: machines that have not confirmed it. All others go by it already. */
  readonly unreachable?: readonly string[];
  /** Milliseconds after which every machine that is reached goes by it. */
  readonly withinMs: number;
}

export interface NetworkView {
  /** Namespaces whose replicas reach each other, as the answering node knows them; absent while it knows none. */
  readonly openNamespaces?: readonly string[];
  readonly nodes: readonly NodeNetworkView[];
  /** Names of nodes that did not answer. */
  readonly unreachable: readonly string[];
  /** Published on an address that no node which answers has. */
  readonly absentPorts?: readonly AbsentPortView[];
}

export interface AbsentPortView {
  readonly port: number;
  readonly protocol: Protocol;
  readonly address: string;
  readonly namespace: string;
  readonly name: string;
}

/** What a replica hears that asks for a name. */
export interface NameView {
  readonly query: string;
  /** Of the replica that asks. */
  readonly from: string;
  readonly records: readonly { readonly type: string; readonly value: string }[];
  /** Whose addresses these are. */
  readonly namespace: string;
  readonly name: string;
  readonly deployment: DeploymentId;
  /** Which more have the name in common with it, such as `shop/db`; absent: none. */
  readonly others?: readonly string[];
  /** Who of the asking namespace is let in; absent: everybody. */
  readonly callers?: readonly Caller[];
  /** Those that take connections, as the answering node knows them. */
  readonly replicas: readonly {
    readonly replica: number;
    readonly nodeName: string;
    readonly ipv4: string;
    readonly ipv6: string;
  }[];
  /** The cohort that says so, and the index of its log as of which it does. */
  readonly group: GroupId;
  readonly index: number;
  /** Its steward would tell the answering node what changes. If not, this is the last that was heard. */
  readonly isFresh: boolean;
}

/**
 * Where a packet is looked at. `way`: all of it, by a real one that was sent from one end to the other; `rules`: that one was kept out
 * because of its namespace.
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

/** One step of a packet's way, as the machine that it is on tells it. */
export interface TraceStepView {
  readonly nodeName: string;
  /** `agent`: it does not say. */
  readonly at: Told<PacketPlace | "agent">;
  readonly passes: boolean;
  readonly detail: string;
  /** What to do where it does not pass. */
  readonly advice?: string;
  /** The commands that `advice` names, as data. */
  readonly helps?: readonly Advice[];
}

/** In a step the sentence is called `advice`. */
export function stepAdvice({ next, helps }: Advised): Pick<TraceStepView, "advice" | "helps"> {
  return { advice: next, ...helpsField(helps) };
}

/** How far a packet gets on its way to each of these replicas. */
export interface TraceView {
  /** Such as `shop/web/1`, or a node's name. */
  readonly from: string;
  readonly to: string;
  readonly paths: readonly {
    readonly to: string;
    readonly nodeName: string;
    readonly passes: boolean;
    /** Up to the first that does not let it pass. */
    readonly steps: readonly TraceStepView[];
  }[];
  /** Further replicas that were not looked at. */
  readonly others: number;
}

export interface PacketPort {
  readonly number: number;
  readonly protocol: Protocol;
}
