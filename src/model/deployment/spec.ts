/**
 * The spec of a deployment, after parsing, validation and defaults. The meaning of an absent field is
 * documented at that field. The tables below the types hold further metadata for each field.
 */
import type { Programs } from "./programs.ts";
import type { JobSpec } from "../jobs/job.ts";
import type { Device } from "../container/device.ts";
import type { DeploymentName } from "../ids.ts";
import type { Dependencies } from "./start-order.ts";
import type { Probes, Hook } from "../container/probe.ts";
import type { Reach } from "../network/reach.ts";
import type { UpdatePolicy } from "./update-policy.ts";
import type { SleepPolicy } from "./sleep.ts";
import type { FloatingIp } from "../network/floating-ip.ts";
import type { ApiScope } from "../permissions/caller.ts";
import type { Protocol } from "../network/protocol.ts";
import type { Place } from "../scheduling/place.ts";
import type {
  EmbeddedConfig,
  FromConfig,
  OwnConfig,
  RemoteSource,
  CsiDriverSpec,
  CsiSource,
  ConfigSet,
} from "../storage/sources.ts";
import type { DisruptionBudget } from "./disruption.ts";

/** A port on which the container listens, and how it is published. */
export interface PortSpec {
  readonly container: number;
  /** The host port, or `anyPort`. Undefined if the port is not published. */
  readonly published?: number;
  /** Publishes the port only to the node itself. By default, the port is published on every address. */
  readonly local?: true;
  /**
   * Publishes the port only on this address, and so only on nodes that have the address. The address is in
   * canonical form, such as `192.0.2.7` or `2001:db8::7`. Cannot be combined with `local` or `anyPort`.
   */
  readonly address?: string;
  /**
   * Publishes the port only on nodes that run a replica, and routes it to the local replica. Each node can
   * therefore run only one replica. By default, the port is open on every node and routes to any ready
   * replica. Cannot be combined with `anyPort`, which is always direct.
   */
  readonly direct?: true;
  readonly protocol: Protocol;
}

/** The `published` value that lets the node choose a free port and report it. */
export const anyPort = 0;

/** The resources that one replica reserves on its node; 0 means nothing is reserved and no limit is set. */
export interface Resources {
  /** Thousandths of a core. */
  readonly cpuMillis: number;
  readonly memoryBytes: number;
  /** Space on the data file system. Absent from a reservation without disk, and for a node while unknown. */
  readonly diskBytes?: number;
}

/** One container's resource limits. Except for `pids`, 0 means no limit. */
export interface ContainerResources extends Omit<Resources, "diskBytes"> {
  /** The reservation on the node. Defaults to the limit, and never exceeds a limit that is set. */
  readonly reservedCpuMillis?: number;
  readonly reservedMemoryBytes?: number;
  /** Disk space to reserve. Independent of `ephemeralBytes`, because the reservation also covers volumes. */
  readonly reservedDiskBytes?: number;
  /**
   * Maximum number of processes and threads. Always set, so that no container can exhaust the node's pids.
   */
  readonly pids: number;
  /** Maximum size of the container's writable layer and logs. */
  readonly ephemeralBytes: number;
}

/** When an exited container is restarted: always, only after a failure, or never. */
export const restartPolicies = ["always", "on-failure", "never"] as const;
export type RestartPolicy = (typeof restartPolicies)[number];

/** When a new version resolves a tag at its registry: if the node lacks the image, always, or never. */
export const pullPolicies = ["missing", "always", "never"] as const;
export type PullPolicy = (typeof pullPolicies)[number];

/**
 * Mount propagation for a bind mount: from the host to the container (`slave`), or in both directions
 * (`shared`).
 */
export const propagations = ["slave", "shared"] as const;
export type Propagation = (typeof propagations)[number];

export interface MountOwnership {
  /** The ID of a group that gets the files, with write access, before an instance first mounts them writable. */
  readonly group?: number;
  /** Leaves the files alone if the top directory already has the group and its permissions. */
  readonly groupChange?: "on-root-mismatch";
}

export const bindTypes = ["directory", "file", "socket", "char-device", "block-device"] as const;
export type BindType = (typeof bindTypes)[number];

/** A mount in the container's file system. Targets are absolute, normalized paths, and may be nested. */
export type Mount =
  /** A named directory that the node manages. It outlives replicas, and stays on its node. */
  | (MountOwnership & {
      readonly kind: "volume";
      readonly volume: string;
      readonly target: string;
      readonly readOnly: boolean;
      /**
       * The data is disposable, so the replica may move to another node with an empty volume. By default, the
       * replica stays on the node that has its data.
       */
      readonly cache?: true;
      /** Each replica gets its own volume. See storage/split-volumes.ts for several replicas without it. */
      readonly perReplica?: true;
      /** The volume is in a storage system, and a CSI driver mounts it. */
      readonly csi?: CsiSource;
      /**
       * The volume belongs to the namespace. All deployments that mount the volume see one directory, and so
       * run on the node that stores it. Cannot be combined with `cache` or `perReplica`.
       */
      readonly shared?: true;
      /** `NAME` or `NAME/REPLICA` of the deployment that owns the replicated volume (storage/guest.ts). */
      readonly from?: string;
      /** The relative, normalized path within the volume to mount. Defaults to the whole volume. */
      readonly subpath?: string;
      /** The volume is on a file server, so it does not tie the replica to a node. */
      readonly remote?: RemoteSource;
      /** An empty volume gets mode 0777, instead of the image's files, owner and mode. */
      readonly bare?: true;
      /** The ID of a snapshot on the replica's node (storage/snapshot-mount.ts). */
      readonly snapshot?: string;
    })
  /** A directory that starts empty, is shared by the replica's containers, and is removed with the instance. */
  | (MountOwnership & {
      readonly kind: "scratch";
      readonly name: string;
      readonly target: string;
      readonly readOnly: boolean;
      readonly subpath?: string;
      /** The directory is a tmpfs. By default, it is on the node's disk. */
      readonly memory?: true;
      readonly sizeBytes?: number;
    })
  /** The files of a config set, in a read-only directory in memory that changes atomically. */
  | {
      readonly kind: "configSet";
      readonly name: string;
      readonly target: string;
      /** Mounts one file or directory of the set, with the content that it has when the container is created. */
      readonly subpath?: string;
      /** The numeric group of the files, whose user is root. Defaults to 0. */
      readonly group?: number;
    }
  /** A bind mount of a host path. */
  | (MountOwnership & {
      readonly kind: "bind";
      readonly source: string;
      readonly target: string;
      readonly readOnly: boolean;
      /**
       * By default, later mounts do not propagate, unless the source contains the host's whole file system.
       */
      readonly propagation?: Propagation;
      readonly subpath?: string;
      /** Creates a missing source. By default, the replica needs a node that has the source. */
      readonly create?: "directory" | "file";
      /** The container does not start if the source is another type of file. */
      readonly bindType?: BindType;
      /** All machines that have the source mount the same storage there, so it ties no replica to a node. */
      readonly shared?: true;
    })
  /**
   * A tmpfs, which counts towards the container's memory. Size 0 means the kernel's default of half the
   * host's memory.
   */
  | {
      readonly kind: "tmpfs";
      readonly target: string;
      readonly sizeBytes: number;
      /** Mounts without `noexec`. */
      readonly exec?: true;
    };

/**
 * A read-only file that is written before the container starts, with literal content or the content of a
 * config.
 */
export interface FileSpec {
  readonly path: string;
  /**
   * The content, which is encrypted for a secret file (see secret-file.ts). If a secret file is applied
   * without `content`, its current content is kept.
   */
  readonly content?: string;
  /** Set if the content is binary. `content` is then base64, unless it is encrypted (sealed). */
  readonly binary?: true;
  /** Permission bits, such as 0o644. */
  readonly mode: number;
  /** `user[:group]`, as names from the image or as numbers. Defaults to the container's user. */
  readonly owner?: string;
  /**
   * The content is never shown, and is kept in memory on the replica's node. By default, the content is
   * stored in the spec as plain text.
   */
  readonly secret?: true;
  /** The config or secret that provides the content. Excludes `content` and `secret`. */
  readonly from?: string;
  /**
   * With `from`: when the config changes, its new content is written into the file, and the container gets
   * this signal, unless the value is `none`. By default, the replica is replaced instead.
   */
  readonly reload?: string;
}

/** Upper-case names without CAP_, or `ALL`. The defaults are Docker's. */
export interface Capabilities {
  readonly add: readonly string[];
  readonly drop: readonly string[];
}

/** Log rotation: the size of each file, and how many files are kept. */
export interface LogLimits {
  readonly fileBytes: number;
  readonly files: number;
}

/** Settings that the agent passes to the runtime unchanged. */
export interface RuntimeSettings {
  readonly capabilities: Capabilities;
  readonly readOnlyRoot: boolean;
  /** Whether processes may gain privileges through setuid executables. Off by default. */
  readonly allowNewPrivileges: boolean;
  /** Whether root in the container maps to an unprivileged host user. */
  readonly userNamespace: boolean;
  /** Runs a small init as PID 1, which cleans up leftover processes and forwards signals. */
  readonly init?: true;
  /** Keeps standard input open for attached clients. By default, the container has no standard input. */
  readonly stdin?: true;
  /** Closes standard input when the first attached client's input ends. Has no effect with `terminal`. */
  readonly stdinOnce?: true;
  /** Allocates a terminal. All output is then `stdout`. */
  readonly terminal?: true;
  /** `SOFT:HARD` values, keyed by the names in `ulimitNumbers`. Each part is a number or `unlimited`. */
  readonly ulimits?: Readonly<Record<string, string>>;
  /**
   * Gives the container the host's full root privileges: all capabilities and devices, with nothing masked,
   * read-only or filtered.
   */
  readonly privileged?: true;
  /** Disables the seccomp filter. By default, the system calls that Docker blocks are blocked. */
  readonly allSystemCalls?: true;
  /** Sorted supplementary groups, as names from the image or as numbers. Defaults to the image's groups. */
  readonly groups?: readonly string[];
  /** The primary group. Unlike with `user:group`, the user keeps its other groups from the image. */
  readonly group?: string;
  /** The container is not created if its user is root. */
  readonly nonRoot?: true;
  /** The path of a file that any user may write, whose content is reported with the exit. */
  readonly exitMessageFile?: string;
  /** Host devices, in addition to the standard devices of every container. */
  readonly devices?: readonly Device[];
  readonly files: readonly FileSpec[];
  readonly logs: LogLimits;
}

export interface ContainerTemplate extends RuntimeSettings {
  /** Unique among the replica's containers. */
  readonly name: string;
  readonly image: string;
  readonly pull: PullPolicy;
  /** Replaces the image's entrypoint; undefined keeps it. */
  readonly entrypoint?: readonly string[];
  /** Replaces the image's command (its arguments); undefined keeps it. */
  readonly command?: readonly string[];
  /** Added to the image's environment, overriding variables with the same name. */
  readonly env: Readonly<Record<string, string | FromConfig>>;
  /** The config set whose entries become variables when the container is created. `env` overrides them. */
  readonly envFrom?: string;
  /** Replaces `$(NAME)` in variables, arguments and exec probes when the container is created. */
  readonly expand?: true;
  /** Defaults to the image's working directory. */
  readonly workingDirectory?: string;
  /** `user[:group]`, as names or numbers. Defaults to the image's user. */
  readonly user?: string;
  readonly resources: ContainerResources;
  readonly ports: readonly PortSpec[];
  readonly probes: Probes;
  /** Runs after each start. Probes and later containers wait for the hook, and its failure stops the container. */
  readonly postStart?: Hook;
  /** Runs before the stop signal, and counts towards the stop timeout. */
  readonly preStop?: Hook;
  /**
   * The container runs for as long as the replica's other containers do, and does not affect the replica's
   * result.
   */
  readonly sidecar?: true;
  /** The init container, or the first container, that waits for this sidecar's hook and startup probe. */
  readonly startsBefore?: string;
  /** A name such as SIGTERM. Defaults to the image's stop signal. */
  readonly stopSignal?: string;
  readonly mounts: readonly Mount[];
}

/**
 * Alternatives to the default network. `host` uses the host's network, `none` has no network, and `internal`
 * reaches only the fleet's replicas.
 */
export const networkModes = ["host", "none", "internal"] as const;
export type NetworkMode = (typeof networkModes)[number];

/** `machines` is every port of the fleet's machines, and `metadata` is a cloud's metadata service. */
export const destinations = ["machines", "metadata"] as const;
export type Destination = (typeof destinations)[number];

/** The value, as in Docker, that makes a replica share a Linux namespace with the host. */
export const ofMachine = "host";

/**
 * Overrides for the host's resolv.conf(5) settings. The fleet's own DNS names resolve regardless of these
 * overrides.
 */
export interface Resolvers {
  /** IP addresses of the DNS servers for external names, in order of preference. */
  readonly servers?: readonly string[];
  /** Search domains, which are tried after the fleet's. */
  readonly domains?: readonly string[];
  readonly options?: readonly string[];
}

/** The entry in `domains` that means no search domain, as in Docker. */
export const noDomain = ".";

/** `NAME:ADDRESS`, such as `db.example.com:192.0.2.7`; the address may be `nodeAsHost`. */
export type ExtraHost = string;

/** Stands for the address at which a replica reaches its node, as in Docker. */
export const nodeAsHost = "host-gateway";

/**
 * Settings that all containers of a replica share. The agent passes them to the runtime with each container.
 */
export interface SharedSettings {
  /** Size of the /dev/shm that the containers share. Defaults to `sharedMemoryBytesDefault`. */
  readonly sharedMemoryBytes?: number;
  /** Sorted additional entries for /etc/hosts. */
  readonly extraHosts?: readonly ExtraHost[];
  /** Sysctls of the replica's network and IPC namespaces, such as `net.core.somaxconn`. */
  readonly sysctls?: Readonly<Record<string, string>>;
  /** Defaults to the host's settings. */
  readonly resolvers?: Resolvers;
}

/**
 * Settings of a one-off run. The process starts when a client attaches, and the leader deletes the deployment
 * after the process exits.
 */
export interface OneOff {
  /** The deployment in the same namespace whose network access and volumes the one-off uses. */
  readonly from?: string;
  /** The replica of `from` whose data the one-off run mounts. Defaults to 0. */
  readonly replica?: number;
}

export const vmMachines = ["microvm", "pc"] as const;

/** A kernel in the image, which the runtime `vm` boots instead of Linux. */
export interface Unikernel {
  /** The absolute path of the kernel in the image. */
  readonly boot: string;
  /** The virtual hardware. Defaults to `microvm`. */
  readonly machine?: (typeof vmMachines)[number];
}

/**
 * The definition of every replica of a deployment. Its hash identifies the version: replicas are not replaced
 * while the hash is unchanged.
 */
export interface ReplicaTemplate extends SharedSettings {
  readonly labels: Readonly<Record<string, string>>;
  /** Containers that run to successful completion, one after another, before any of `containers` starts. */
  readonly initContainers: readonly ContainerTemplate[];
  /**
   * At least one container. The containers share their network, host name and IPC namespace. They start in
   * this order, and stop in reverse order unless `stopTogether` is set.
   */
  readonly containers: readonly ContainerTemplate[];
  readonly restart: RestartPolicy;
  /**
   * Maximum number of restarts per container. A container that reaches the limit stays exited. Unlimited if
   * undefined.
   */
  readonly restartLimit?: number;
  /** Milliseconds between the stop signal and SIGKILL. */
  readonly stopTimeoutMs: number;
  /** All containers begin to stop at once, with one stop timeout. Only the sidecars' stop signals wait. */
  readonly stopTogether?: true;
  /** Time from the first start of a container, after which all are stopped and none restarts. */
  readonly timeLimitMs?: number;
  /** The name of a runtime on the node, such as `runc`. Defaults to the node's default runtime. */
  readonly runtime?: string;
  readonly vm?: Unikernel;
  /** Starts a node's later replicas and restarts from a snapshot of its first ready VM. */
  readonly warm?: true;
  /** Keeps the replica's volumes, except caches, on two nodes. Requires `guarantee: exclusive`. */
  readonly copies?: 2;
  /** With `copies`: each write is durable on both disks when it completes, so that a sync needs no flush. */
  readonly writeThrough?: true;
  readonly csi?: CsiDriverSpec;
  /** Defaults to the deployment's name and the replica's number. */
  readonly hostname?: string;
  /** The alias below which the replica's fully qualified host name lies. Replicas then keep their numbers. */
  readonly subdomain?: string;
  /** By default, the replica has its own network namespace with outbound access. */
  readonly networkMode?: NetworkMode;
  /**
   * The closed destinations that the replica may connect to, sorted. Read it with `destinationsOf`. An empty list
   * is not in the template hash, because the node that receives a new version adds it.
   */
  readonly reach?: readonly Destination[];
  /** Requires the host's network. */
  readonly floatingIp?: FloatingIp;
  /** Shares the host's PID namespace. By default, each container has its own. */
  readonly pid?: typeof ofMachine;
  /** The replica's containers share one PID namespace. */
  readonly shareProcesses?: true;
  /** Shares the host's IPC namespace and /dev/shm. By default, the replica has its own. */
  readonly ipc?: typeof ofMachine;
  /**
   * Set for a one-off run. If undefined, the replica starts automatically and stays until the deployment is
   * deleted.
   */
  readonly oneOff?: OneOff;
  /** An opaque text that is stored with the version. It is not in the template hash, and no replica gets it. */
  readonly document?: string;
  /** The inputs that the spec's generator still lacks, such as `secret/db`. Stored like `document`. */
  readonly missing?: string;
  /** The scope of the replica's own API socket. If undefined, the replica has no socket. */
  readonly api?: ApiScope;
  /**
   * The content of each config that the template uses, sorted by name. Muster adds these, which are not part
   * of the template hash. Undefined if the template uses no configs.
   */
  readonly configs?: readonly EmbeddedConfig[];
  /** The manifest's `configs`, sorted by name. Contents that are reloaded are not in the template hash. */
  readonly ownConfigs?: readonly OwnConfig[];
  /** Sorted by name, and not in the template hash (storage/config-set.ts). */
  readonly configSets?: readonly ConfigSet[];
}

export interface Scale {
  readonly min: number;
  readonly max: number;
  /** Target mean CPU usage of the ready replicas, as a percentage of their reserved CPU. */
  readonly cpuPercent: number;
}

/** The requirements of a shared replicated volume's users on its machines, besides `place`. */
export interface HolderSettings {
  /** The volume's own placement rules. Only clients read them, to derive `place` again when the users change. */
  readonly declaredPlace?: Place;
  /** Another shared replicated volume, whose two machines this one follows because they have a common user. */
  readonly beside?: string;
  /** The sorted volumes that name this one in `beside`. */
  readonly followers?: readonly string[];
  /** The reservations of all users together, which both machines should have room for. */
  readonly userResources?: Omit<Resources, "diskBytes">;
  /** The sorted host paths that the users mount. */
  readonly userPaths?: readonly string[];
  readonly userRuntime?: string;
  /** The sorted CDI devices of the users. */
  readonly userDevices?: readonly string[];
}

export const ordinalPolicies = ["stable", "ordered"] as const;

export interface DeploymentSpec extends Reach {
  readonly namespace: string;
  readonly name: string;
  readonly replicas: number;
  /** Autoscaling settings. If undefined, the replica count is fixed. */
  readonly scale?: Scale;
  /** Lets idle replicas sleep. A manifest asks for this with `scale: { min: 0 }`. */
  readonly sleep?: SleepPolicy;
  readonly template: ReplicaTemplate;
  /**
   * The application in this namespace to which the deployment belongs. The field lets an apply detect
   * deployments that were removed from the application.
   */
  readonly application?: string;
  /** The states that other deployments must reach before the first replica starts. */
  readonly after?: Dependencies;
  /** Settings for programs, such as the ingress, that act on this deployment. */
  readonly programs?: Programs;
  /** The defaults are in `update-policy.ts`. */
  readonly update?: UpdatePolicy;
  /** Replicas keep their numbers. With `ordered`, they also start in that order, and stop in reverse. */
  readonly ordinals?: (typeof ordinalPolicies)[number];
  readonly disruption?: DisruptionBudget;
  /** By default, replicas run on any node with enough capacity. */
  readonly place?: Place;
  /**
   * At most one instance of each replica runs (lease.ts). By default, a replica on a dead node is replaced as
   * soon as possible.
   */
  readonly guarantee?: "exclusive";
  /**
   * With `copies`: the size of one replica's volumes together. Defaults to `storageBytesDefault`. The size is
   * not part of the template, so that growth replaces no replica.
   */
  readonly storageBytes?: number;
  /** With `copies`: how often the primary syncs the volumes, or `syncOff`. Defaults to `syncEveryMsDefault`. */
  readonly syncEveryMs?: number;
  /** With `copies`: how often the primary compares the copies, or `verifyOff`. Defaults to `verifyEveryMsDefault`. */
  readonly verifyEveryMs?: number;
  /** With `copies`: the secondary takes over from a dead node without waiting for the lease of `guarantee`. */
  readonly failover?: "fast";
  /** If undefined, the deployment is a service, whose replicas run continuously. */
  readonly job?: JobSpec;
  /** Set if the deployment is the holder of a shared replicated volume (storage/volume-holder.ts). */
  readonly holder?: HolderSettings;
}

/** Maximum number of replicas per deployment. */
export const replicasMax = 10_000;

export function deploymentName(spec: { readonly namespace: string; readonly name: string }): DeploymentName {
  return `${spec.namespace}/${spec.name}`;
}

/** Maximum length of `HolderSettings.followers`. */
export const volumeFollowersMax = 31;
