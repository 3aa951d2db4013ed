/** The facts that `doctor` checks, as plain data. gather.ts collects them, and examine.ts evaluates them. */
import type { CopyLinkView, NodeNetworkView } from "../model/network/network-views.ts";
import type { CgroupFeature } from "../model/usage/cgroup-features.ts";
import type { NodeView } from "../model/views.ts";
import type { Arrival } from "./firewall/inbound-firewall.ts";

/** The result of running a program. */
export interface ProgramResult {
  readonly exitCode: number;
  readonly out: string;
  readonly stderr: string;
}

export interface PortUse {
  readonly protocol: "tcp" | "udp";
  /** The name and pid of each process that holds the port. Empty if none could be identified. */
  readonly holders: readonly { readonly name: string; readonly pid: number }[];
}

export interface NeededPort extends Arrival {
  /** The port's purpose, in a word or two. */
  readonly use: string;
}

export interface ClosedPort extends NeededPort {
  readonly chains: readonly string[];
}

export interface RuleFile {
  readonly format: "nft" | "iptables";
  readonly path: string;
}

/** The programs and files that manage the firewall's rules. */
export interface FirewallFacts {
  readonly ufw: "on" | "ipv4-only" | "off";
  /** The file from which a boot loads each blocking chain, if it is known. */
  readonly ruleFiles: ReadonlyMap<string, RuleFile>;
  readonly hasSystemd: boolean;
}

/** The local agent's reports. Each is undefined or empty if no agent responds. */
export interface AgentFacts {
  readonly agentPid: number | undefined;
  readonly network: NodeNetworkView | undefined;
  readonly copyLinks: readonly CopyLinkView[];
  readonly nodes: readonly Pick<NodeView, "name" | "addresses" | "self">[];
  /** The ports of this node's replicas with host networking. */
  readonly hostPorts: readonly NeededPort[];
}

export interface DiskFacts {
  readonly path: string;
  /** The deepest existing directory on the path to `path`. */
  readonly existing: string;
  /** The file system type from statfs(2). */
  readonly type: number;
  readonly freeBytes: number;
  readonly totalBytes: number;
  readonly freeFiles: number;
  readonly totalFiles: number;
  /** The result of a test overlay mount in `existing`, or undefined if it was not attempted. */
  readonly overlay: ProgramResult | undefined;
}

export interface MachineFacts extends AgentFacts {
  readonly userId: number;
  /** The effective capability bitmask; see capabilities(7). */
  readonly capabilities: bigint;
  readonly kernelRelease: string;
  readonly osRelease: string;
  readonly namespaces: readonly string[];
  /** Whether the kernel has overlayfs built in or as a module. */
  readonly hasOverlay: boolean;
  readonly hasIpv6: boolean;
  readonly hasSeccomp: boolean;
  /** Whether AppArmor is built into the kernel and enabled. */
  readonly hasAppArmor: boolean;
  /** The limit on user namespaces, or undefined if the kernel does not support them. */
  readonly userNamespacesMax: number | undefined;
  /** The cgroup version and controllers (`memory`, `cpu`, ...), or undefined if no cgroup is mounted. */
  readonly cgroups:
    { readonly version: "v1" | "v2" | "hybrid"; readonly controllers: readonly string[] } | undefined;
  readonly missingCgroupFeatures: readonly CgroupFeature[];
  /** The first line of each installed program's version output, by program name. */
  readonly programs: ReadonlyMap<string, string>;
  /** The error of each installed program that does not run, by program name. */
  readonly brokenPrograms: ReadonlyMap<string, string>;
  /**
   * The result of validating the required nftables rules without installing them, or undefined if it was not
   * attempted.
   */
  readonly packetFilter: ProgramResult | undefined;
  /**
   * The missing kernel modules that made the `packetFilter` validation fail. Empty if the cause is something
   * else.
   */
  readonly filterModulesLacking: readonly string[];
  /** The result of creating a veth pair in a temporary network namespace. */
  readonly vethPair: ProgramResult | undefined;
  /** The result of creating a WireGuard device in a temporary network namespace. */
  readonly wireguard: ProgramResult | undefined;
  /** The result of creating a VXLAN device in a temporary network namespace. */
  readonly vxlan: ProgramResult | undefined;
  /**
   * The UDP port of the VXLAN tunnel between machines, and the processes and interfaces that hold that port.
   */
  readonly tunnel: {
    readonly port: number;
    readonly uses: readonly PortUse[];
    /** VXLAN interfaces of other software that hold the port exclusively. */
    readonly conflictingInterfaces: readonly string[];
  };
  /**
   * Ports that other machines must reach, each with the firewall chains that block it, as `family table
   * chain`.
   */
  readonly closedPorts: readonly ClosedPort[];
  readonly firewall: FirewallFacts;
  /** Firewall chains of other software that block forwarded replica traffic, as `family table chain`. */
  readonly blockingChains: readonly string[];
  /** The number of packets that the agent's routing guard has dropped, or undefined if there is no guard. */
  readonly unroutedPackets: number | undefined;
  readonly forwarding: { readonly ipv4: boolean; readonly ipv6: boolean };
  readonly port: number;
  readonly portUses: readonly PortUse[];
  readonly disk: DiskFacts;
  /**
   * The state of the clock: `synchronized` if systemd reports so, `kept` if a time daemon is running, and
   * `alone` otherwise.
   */
  readonly time: "synchronized" | "kept" | "alone";
  readonly openFilesMax: number;
}
