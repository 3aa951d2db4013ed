/** Node settings, resolved once at startup. */
import type { Ipv4Range } from "../model/network/ipv4-range.ts";
import type { NodePolicy } from "../model/fleet/node-policy.ts";
import type { Admitter } from "../model/views.ts";
import type { LogOptions } from "./log-options.ts";
import type { Address, PeerAddress } from "../ports/transport.ts";
import type { RuntimePaths } from "../model/runtimes/requirement.ts";
import type { Resources } from "../model/deployment/spec.ts";

/** The user's settings, as given to `muster up`. */
export interface NodeOptions extends NodePolicy, RuntimePaths {
  readonly dataDirectory: string;
  /** `host:port` to bind; `[::]:7440` binds every address of both families. */
  readonly listen: Address;
  /** The address that other nodes dial, if it differs from the bound address. */
  readonly advertise?: Address;
  /** `host:port` of the metrics server. The node gossips it to the fleet. */
  readonly metricsListen?: Address;
  /** Present if the node has the WebSocket transport. */
  readonly webSocket?: {
    /** True if the node has no TLS listener and no UDP socket. */
    readonly isOnly: boolean;
    readonly listen: Address;
    /** The URL of a reverse proxy in front of `listen`. */
    readonly url: Address | undefined;
  };
  readonly join: readonly Address[];
  readonly invite?: string;
  readonly name: string;
  readonly zone?: string;
  readonly labels: Readonly<Record<string, string>>;
  /** Whether other members reach this node only through relays. Unless true, the node detects that. */
  readonly outboundOnly?: boolean;
  /** The view size of a new fleet. An existing fleet must have this size already. */
  readonly viewSize?: number;
  /** Overrides the detected capacity of the machine. */
  readonly cpuMillis?: number;
  readonly memoryBytes?: number;
  readonly diskBytes?: number;
  readonly plainHttpRegistries: readonly string[];
  /** `host:port` of mirrors, keyed by the registry name used in image references. */
  readonly registryMirrors: Readonly<Record<string, readonly string[]>>;
  /** Disk usage at which unused images are deleted (high), and at which the deletion stops (low). */
  readonly imageDiskHighPercent: number;
  readonly imageDiskLowPercent: number;
  /** Limits on the logs of removed containers. If either is 0, no logs are kept. */
  readonly oldLogsAgeMs: number;
  readonly oldLogsBytes: number;
  /** Whether this node exchanges the layers of registry images with other nodes. */
  readonly layerSharing: "on" | "off";
  /** Whether this node keeps the images of other nodes' replicas, to be ready for a failover. */
  readonly standbyImages: "on" | "off";
  /** Whether the forwarding that the agent enables may also route between the machine's networks. */
  readonly routing: "on" | "off";
  /** Path of a CNI configuration list. Its plugins give each replica an additional interface. */
  readonly cniNetwork?: string;
  /**
   * `off` allows plain VXLAN with the machines that also allow it. `auto` and `on` require WireGuard, and differ only
   * while no path needs it: `on` then starts wireguard-go anyway.
   */
  readonly encryption: "auto" | "on" | "off";
  /**
   * The range from which the node takes its replica subnet, such as `172.20.0.0/14`. Undefined means the
   * default range.
   */
  readonly replicaRange?: string;
  /** The range of service IPv4 addresses on this node. If undefined, the node chooses one. */
  readonly serviceRange?: string;
  /**
   * How long a majority of a deployment's voters must be dead before it is recovered automatically. Undefined
   * means never.
   */
  readonly recoverAfterMs?: number;
  /** Multiplies the periods and timeouts of the failure detector. */
  readonly failureTimeoutFactor: number;
  /**
   * Parent cgroup of all containers. Defaults to one delegated by systemd, or to `/muster/` plus a prefix of
   * the node id.
   */
  readonly cgroupParent?: string;
  /** The command line that runs this binary, for starting child processes. */
  readonly selfCommand: readonly string[];
  readonly version: string;
  readonly commit: string;
  /** Level of the agent's log, which goes to standard error. */
  readonly logLevel: "error" | "warn" | "info" | "debug";
  readonly logFormat: "json" | "text";
}

/** The settings that the agent itself needs. The other `NodeOptions` configure its adapters. */
export interface AgentOptions {
  readonly id: string;
  readonly name: string;
  readonly version: string;
  readonly commit: string;
  readonly architecture: string;
  readonly zone?: string;
  readonly labels: Readonly<Record<string, string>>;
  /** If undefined, the node accepts any replica that fits. */
  readonly policy?: NodePolicy;
  /** Defaults to `on`. */
  readonly layerSharing?: NodeOptions["layerSharing"];
  /** Defaults to `on`. */
  readonly standbyImages?: NodeOptions["standbyImages"];
  readonly addresses: readonly Address[];
  /** `host:port` of the metrics server. The node gossips it to the fleet. */
  readonly metricsListen?: Address;
  readonly capacity: Resources;
  /** The fleet's IPv6 /32 prefix, as eight hexadecimal digits (model/network/address.ts). */
  readonly fleetPrefix: string;
  /** The range from which the node takes its replica subnet. Undefined means the default range. */
  readonly replicaRange?: Ipv4Range;
  readonly isEncryptionOff?: boolean;
  /** Makes the node outbound-only without a dial-back. */
  readonly outboundOnly?: boolean | undefined;
  readonly isWebSocketOnly?: boolean | undefined;
  /** The size of the leaf set, in a fleet with partial views. Undefined if every node knows all members. */
  readonly viewSize?: number | undefined;
  readonly seeds: readonly PeerAddress[];
  /** The member that admitted this node to the fleet. Undefined unless the node joined during this start. */
  readonly admittedBy?: Admitter | undefined;
  /** Addresses at which members may be found, without known node ids. */
  readonly joinAt: readonly Address[];
  readonly log: LogOptions;
  /** Shortens the trial of new versions for the waits of tests. */
  readonly testTrialMs?: number | undefined;
  /**
   * How long a majority of a deployment's voters must be dead before it is recovered automatically. Undefined
   * means never.
   */
  readonly recoverAfterMs?: number;
  /**
   * Multiplies the periods and timeouts of the failure detector, and lengthens RPC timeouts. Defaults to 1.
   */
  readonly failureTimeoutFactor?: number | undefined;
  /**
   * Set if an API server starts after the agent and serves the API sockets of programs. Replicas with `api`
   * in their template do not start until it has.
   */
  readonly awaitsEdge?: true;
  readonly pid: number;
  /** Lowest and highest protocol version that the node advertises (model/fleet/protocol.ts). */
  readonly protocolVersions: readonly [min: number, max: number];
}
