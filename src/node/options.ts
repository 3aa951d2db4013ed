/** Settings of a node, resolved once at the edge. */
import type { Ipv4Range } from "../model/network/ipv4-range.ts";
import type { NodePolicy } from "../model/node-policy.ts";
import type { Admitter } from "../model/views.ts";
import type { LogOptions } from "./log-options.ts";
import type { Address, PeerAddress } from "../ports/transport.ts";

/** As the user gave them: what `muster up` says. */
export interface NodeOptions extends NodePolicy {
  readonly dataDirectory: string;
  /** `host:port` to bind; `[::]:7440` binds every address of both families. */
  readonly listen: Address;
  /** What others dial, when it is not what is bound. */
  readonly advertise?: Address;
  /** `host:port` on which the edge serves metrics; the node tells the fleet of it. */
  readonly metricsListen?: Address;
  readonly join: readonly Address[];
  readonly invite?: string;
  readonly name: string;
  readonly zone?: string;
  readonly labels: Readonly<Record<string, string>>;
  /** What the node offers instead of what the machine has. */
  readonly cpuMillis?: number;
  readonly memoryBytes?: number;
  readonly plainHttpRegistries: readonly string[];
  /** `host:port` of mirrors by the registry's name in references. */
  readonly registryMirrors: Readonly<Record<string, readonly string[]>>;
  /** How full images may make the disk, and down to where unused ones make room. */
  readonly imageDiskHighPercent: number;
  readonly imageDiskLowPercent: number;
  /** A file that lists CNI plugins: each replica gets one more interface by them. */
  readonly cniNetwork?: string;
  /** Whether what replicas send to other machines is encrypted; `on`: by a program where the kernel cannot. */
  readonly encryption: "auto" | "on" | "off";
  /** Where the node takes the block for its replicas, such as `172.20.0.0/14`; undefined: the usual range. */
  readonly replicaRange?: string;
  /** Where services have their IPv4 addresses on this node; undefined: it chooses. */
  readonly serviceRange?: string;
  /** So long most voters of a deployment have to be dead until it is founded anew; undefined: for ever. */
  readonly recoverAfterMs?: number;
  /** Multiplies the periods and timeouts of the failure detector. */
  readonly failureTimeoutFactor: number;
  /** Control group above those of all containers; by default one that systemd gives, or `/muster/` and the start of the node's id. */
  readonly cgroupParent?: string;
  /** The words that run this program again, for its child processes. */
  readonly selfCommand: readonly string[];
  readonly version: string;
  readonly commit: string;
  /** Diagnostics, on standard error. */
  readonly logLevel: "error" | "warn" | "info" | "debug";
  readonly logFormat: "json" | "text";
}

/** What the agent itself needs to know; everything else is in its ports. */
export interface AgentOptions {
  readonly id: string;
  readonly name: string;
  readonly version: string;
  readonly commit: string;
  readonly architecture: string;
  readonly zone?: string;
  readonly labels: Readonly<Record<string, string>>;
  /** Undefined: it takes whatever there is room for. */
  readonly policy?: NodePolicy;
  readonly addresses: readonly Address[];
  /** `host:port` on which the edge serves metrics; the node tells the fleet of it. */
  readonly metricsListen?: Address;
  readonly capacity: { readonly cpuMillis: number; readonly memoryBytes: number };
  /** The fleet's /32, eight hex digits (model/address.ts). */
  readonly fleetPrefix: string;
  /** Where the node takes the block for its replicas; undefined: the usual range. */
  readonly replicaRange?: Ipv4Range;
  readonly seeds: readonly PeerAddress[];
  /** Undefined: it has not joined with this start. */
  readonly admittedBy?: Admitter | undefined;
  /** Where members may be, whoever they are. */
  readonly joinAt: readonly Address[];
  readonly log: LogOptions;
  /** So long most voters of a deployment have to be dead until it is founded anew; undefined: for ever. */
  readonly recoverAfterMs?: number;
  /** Multiplies the periods and timeouts of the failure detector, and lengthens those of calls; undefined: 1. */
  readonly failureTimeoutFactor?: number | undefined;
  /** An edge follows the start and serves the sockets of programs: replicas with `api` wait for it. */
  readonly awaitsEdge?: true;
  readonly pid: number;
  /** Lowest and highest version of the protocol that the fleet is told it knows (model/protocol.ts). */
  readonly protocolVersions: readonly [min: number, max: number];
}
