/**
 * The port for running containers. A container's life cycle is: `create` (the root is mounted and the process
 * is prepared but not started), `start`, exit (on its own or by a signal), and `remove`. Containers outlive
 * the agent, and a restarted agent finds them with `list`.
 *
 * Every life-cycle method is idempotent by container ID: creating an existing container, starting a running
 * one and removing a missing one all succeed. Calls for different containers may be concurrent. The
 * supervisor serialises the calls for one container. Methods reject with RuntimeError.
 */
import type { Cause } from "../model/causes/cause.ts";
import type { Advice } from "../model/problems/advice.ts";
import type { TerminalSize, ExecRequest, ExecSession } from "../model/container/exec.ts";
import type { LogLine } from "../model/container/log-line.ts";
import { errorMessage } from "../model/error-message.ts";
import type { LimitCounts } from "../model/problems/limit-hits.ts";
import type {
  FileSpec,
  ContainerResources,
  Propagation,
  RuntimeSettings,
  SharedSettings,
  Unikernel,
} from "../model/deployment/spec.ts";
import type { MachineNamespace } from "../model/deployment/template.ts";
import type { BindType } from "../model/deployment/spec.ts";
import type { ContainerCounters } from "../model/usage/usage.ts";
import type { Listener } from "./fabric.ts";
import type { Acceleration } from "../model/runtimes/vm.ts";
import type { RuntimeLabel } from "../model/runtimes/advertised.ts";

/** A mount in the container's file system. The caller has already resolved volumes to host directories. */
export type ContainerMount =
  | {
      readonly kind: "bind";
      readonly source: string;
      readonly target: string;
      readonly readOnly: boolean;
      /** Marks a volume. An empty volume is initialised with the image's content at the target path. */
      readonly isVolume?: true;
      /** Marks a volume that gets nothing from the image. A new file system is made writable for every user. */
      readonly isBare?: true;
      /** Creates a missing source. */
      readonly create?: "directory" | "file";
      /** The type of file that `source` must be, after symbolic links. */
      readonly bindType?: BindType;
      /** Gives all of `source` to a group. The instance's directory `markers` records the finished changes. */
      readonly ownership?: { readonly group: number; readonly trustsRoot: boolean; readonly markers: string };
      /** Mounts with `nosuid` and `nodev`, because a less privileged user may have written the files. */
      readonly isUntrusted?: true;
      /**
       * Marks a scratch directory on disk, which counts towards `ephemeralBytes`. The container is also killed
       * if `source` alone exceeds this size, unless the size is 0.
       */
      readonly scratchBytesMax?: number;
      /**
       * Any access to `source` may wait without limit, as with a dead NFS server. Only child processes touch
       * the source.
       */
      readonly mayHang?: true;
      /**
       * The relative path within a volume to mount. A missing path is created as a directory. Symlinks are
       * not followed.
       */
      readonly subpath?: string;
      /**
       * The mount propagation. Defaults to `slave` if the source contains the runtime's own directory.
       * Otherwise the container would hold private copies of other containers' mounts, which would prevent
       * the removal of those containers. For any other source, the default is no propagation.
       */
      readonly propagation?: Propagation;
    }
  | {
      readonly kind: "tmpfs";
      readonly target: string;
      readonly sizeBytes: number;
      /** Mounts without `noexec`. */
      readonly exec?: true;
    };

/**
 * The description of a container to create. Undefined fields take the template defaults, and a limit of 0
 * means unlimited. Without `pids`, the node's per-container process limit applies.
 *
 * Containers that share a sandbox or a network must have the same `SharedSettings`. If `names` is set, the
 * container queries only `names.server`, which forwards to the servers in `resolvers`.
 */
export interface ContainerSpec extends Partial<RuntimeSettings & ContainerResources>, SharedSettings {
  /** Matches `[a-z0-9][a-z0-9.-]{0,126}`. Unique on the node, and never reused for another run. */
  readonly id: string;
  /** Returned by `list`, so that a restarted agent can identify the container's owner. */
  readonly labels: Readonly<Record<string, string>>;
  /** Unpacked image layers, lowest first. The runtime adds the writable layer. */
  readonly layers: readonly string[];
  readonly args: readonly string[];
  /** Entries of the form `NAME=value`. */
  readonly env: readonly string[];
  readonly workingDirectory: string;
  /** `uid[:gid]`, or names that are resolved in the image. Empty means root. */
  readonly user: string;
  readonly hostname: string;
  /** Completes the host name in /etc/hosts, which then lists only the container's IPv4 address. */
  readonly domain?: string;
  /** The addresses that the hostname resolves to inside the container. Defaults to a loopback address. */
  readonly addresses?: readonly string[];
  /** The container's DNS server and its first search domains. Defaults to the host's resolvers. */
  readonly names?: { readonly server: string; readonly domains: readonly string[] };
  /** The path of a network namespace to join. By default, the container gets its own, with only loopback. */
  readonly networkNamespace?: string;
  /**
   * The host namespaces that the container shares. Must not include one that `networkNamespace` or `sandbox`
   * provides.
   */
  readonly machineNamespaces?: readonly MachineNamespace[];
  /**
   * Containers with the same sandbox name share an IPC namespace. By default, the container gets its own.
   * Matches `[a-z0-9][a-z0-9.-]{0,126}`.
   */
  readonly sandbox?: string;
  /** Containers with the same name here share a PID namespace, in which none of them is PID 1. */
  readonly pidSandbox?: string;
  /** The path of a PID namespace to join. The adapter derives it from `pidSandbox`. */
  readonly pidNamespace?: string;
  /** The CPU limit in millicores. 0 means unlimited. */
  readonly cpuMillis: number;
  readonly memoryBytes: number;
  /**
   * Determines the container's CPU weight under contention. Defaults to `cpuMillis`. 0 selects the default
   * weight.
   */
  readonly reservedCpuMillis?: number;
  readonly mounts?: readonly ContainerMount[];
  /**
   * The image's `VOLUME` paths. Each path exists and is writable, even with a read-only root. The content
   * carries over to the container that replaces this one, unless the container has a user namespace. Paths
   * covered by a mount or provided by the system are skipped.
   */
  readonly imageVolumes?: readonly string[];
  /** The name or absolute path of an OCI runtime, such as `runc`. Defaults to the node's runtime. */
  readonly runtime?: string;
  readonly vm?: Unikernel;
  /** For the runtime `wasm`: the TCP ports that an HTTP component serves, and the signal that stops it. */
  readonly wasm?: { readonly ports: readonly number[]; readonly stopSignal: string };
  /**
   * Lets the container start from a snapshot. Containers share a snapshot if this value and the rest of their
   * specs are equal, apart from their IDs, labels, host names and addresses.
   */
  readonly snapshotScope?: string;
  /**
   * The ID of an exited container that the new container replaces. The old container's logs are prepended to
   * the new one's, within the log limits of both. `create` removes the old container only once the new one
   * exists, and leaves it unchanged until then.
   */
  readonly replaces?: string;
  /**
   * Closes the container's stdin when the first attached session closes its input. By default, stdin stays
   * open across sessions.
   */
  readonly hasOneCaller?: true;
  /**
   * Set if the container connects to host Unix sockets in its mounts. Otherwise, a runtime with its own
   * kernel may block such connections.
   */
  readonly opensSockets?: true;
}

export interface ContainerStatus {
  readonly id: string;
  readonly labels: Readonly<Record<string, string>>;
  /**
   * `unknown` has two causes. Either the exit status was lost because the container's monitor process
   * (conmon) or the machine died, or the container still runs without a monitor, so its output and exit
   * cannot be observed. `remove` cleans up in either case.
   */
  readonly phase: "created" | "running" | "exited" | "unknown";
  /** The PID of the container's main process, while that process exists. */
  readonly pid?: number;
  /**
   * True for an `unknown` container whose process never started, because the process that was creating the
   * container died first.
   */
  readonly isUnbegun?: boolean;
  /** Present once the container has exited. 128 plus the signal number if a signal killed it. */
  readonly exitCode?: number;
  readonly oomKilled?: boolean;
  /** The start of an exited container's `exitMessageFile`, unless that is empty. */
  readonly exitMessage?: string;
  /** A user-facing reason why the node killed the container. Undefined if the node did not kill it. */
  readonly message?: Cause;
  /** Set if the node killed the container for disk usage that is mostly in scratch directories. */
  readonly isScratchFull?: true;
  /** Set for a VM, from its creation. */
  readonly acceleration?: Acceleration;
  /** Set for a VM that was restored from a snapshot instead of booted. */
  readonly fromSnapshot?: true;
}

export interface LogReadOptions {
  /**
   * If true, waits for more lines until the container is removed or `signal` aborts. If false, returns no
   * line written after the read began.
   */
  readonly follow: boolean;
  /** Returns only this many lines from the end. Defaults to all retained lines. */
  readonly tail?: number;
  /**
   * Returns only lines written at or after this time, in milliseconds since the Unix epoch. `tail` applies
   * after this filter.
   */
  readonly sinceMs?: number;
  readonly signal: AbortSignal;
}

/** A sample of a container's cumulative counters. Compute rates from two samples. */
export interface ContainerUsage extends ContainerCounters {
  readonly id: string;
  readonly labels: Readonly<Record<string, string>>;
  /** This node's monotonic time in milliseconds. Only differences are meaningful. */
  readonly atMs: number;
}

export type ListeningSocket = Listener;

export interface AttachOptions {
  readonly terminal?: TerminalSize | undefined;
  /**
   * Makes the session the only source of input for a container with `hasOneCaller`. The process is killed if
   * the session breaks before `closeInput`.
   */
  readonly ownsInput?: boolean;
}

export interface TimedFreeze {
  /** Ends the freeze. Resolves with false if the container may have run since `freezeFor` resolved. */
  end(): Promise<boolean>;
}

export interface ContainerRuntime {
  /** `signal` asks a slow create, such as a VM's boot, to clean up and reject. The create may still succeed. */
  create(spec: ContainerSpec, signal?: AbortSignal): Promise<void>;
  start(id: string): Promise<void>;
  /**
   * Sends a signal, by number, to the container's main process. Does nothing if the process has exited.
   * SIGKILL also thaws a frozen container. Any other signal is delivered at the latest after the thaw.
   */
  signal(id: string, signal: number): Promise<void>;
  /**
   * Suspends all processes of a running container, and resolves once they have stopped. If that takes too
   * long, thaws the container and rejects. Does nothing for a created or exited container.
   *
   * A frozen container is listed as `running`, appears in `usage`, and stays frozen when the agent restarts.
   * `exec` rejects until the thaw.
   */
  freeze(id: string): Promise<void>;
  /**
   * Like `freeze`, but the container thaws after `limitMs` at the latest, even if the agent dies or hangs. A
   * container that is frozen already stays frozen. `signal` cancels a freeze that is not complete yet.
   */
  freezeFor(id: string, limitMs: number, signal: AbortSignal): Promise<TimedFreeze>;
  /**
   * Resumes a frozen container. Does nothing for any other container, or for a missing one. May be called
   * during `freeze` or `reclaim`: `thaw` ends that call, which resolves, and does not wait for it.
   */
  thaw(id: string): Promise<void>;
  /**
   * Frees as much of a frozen container's memory as possible: its page cache, and its anonymous memory if the
   * machine has swap. Can take seconds. Does nothing for a container that is missing or not frozen.
   */
  reclaim(id: string): Promise<void>;
  /**
   * Replaces the content of `files[index]` of the container's spec. The process sees the change immediately,
   * even through an open descriptor.
   */
  rewrite(id: string, index: number, file: FileSpec): Promise<void>;
  /** Kills any remaining processes, unmounts the file system, archives the log and deletes the container. */
  remove(id: string): Promise<void>;
  /** Returns all containers in this runtime's directory, including exited ones. */
  list(): Promise<readonly ContainerStatus[]>;
  /**
   * Calls `listener` at least once for every container that exits or becomes `unknown`. Returns a function
   * that removes the listener.
   */
  watch(listener: (status: ContainerStatus) => void): () => void;
  logs(id: string, options: LogReadOptions): AsyncIterable<LogLine>;
  /**
   * Runs a command in the container. A missing executable exits immediately with 127, and one that cannot be
   * executed with 126; the reason is written to stderr. Rejects only if no command can run in the container.
   */
  exec(id: string, request: ExecRequest): Promise<ExecSession>;
  /**
   * Attaches to the container's main process. The session receives output from now on, and can write to stdin
   * if the container was created with `stdin`. `kill` and closing the input only detach. The exit code is the
   * container's.
   *
   * A session that attaches before `start` receives every byte of output: if the session reads slowly, the
   * process blocks instead of losing output.
   */
  attach(id: string, options?: AttachOptions): Promise<ExecSession>;
  /**
   * Returns a file or directory as a tar archive whose top-level name is the last component of `path`.
   * Symlinks in the path resolve as they do inside the container. Owners, modes and times are preserved. The
   * container need not be running.
   */
  copyOut(id: string, path: string): Promise<AsyncIterable<Uint8Array>>;
  /**
   * Extracts a tar archive into `path` if that is a directory. Otherwise extracts it under the name `path`,
   * whose parent must exist. Resolves when extraction is complete. A failure may leave a partial result.
   */
  copyIn(id: string, path: string, archive: AsyncIterable<Uint8Array>): Promise<void>;
  /** Returns the usage of all running containers, or of those among `ids`. */
  usage(ids?: readonly string[]): Promise<readonly ContainerUsage[]>;
  /** Returns a container's cumulative CPU time in microseconds, or 0 if unknown. Costs one file read. */
  cpuMicros(id: string): Promise<number>;
  /**
   * Returns how often a container has hit its resource limits. Cheap enough to call every few seconds. All
   * counters are 0 if they are unavailable or the container does not exist.
   */
  limitCounts(id: string): Promise<LimitCounts>;
  /**
   * Returns the host directory that has the container's files at one of its `imageVolumes`. Undefined if there is
   * none, or if the ID is unknown. The caller may move the directory away once the container has exited.
   */
  imageVolumeDirectory(id: string, path: string): Promise<string | undefined>;
  /**
   * Removes the host mounts through which an exited container keeps its `mayHang` sources busy. Its logs stay,
   * and a copy from or to its mounts is refused. Does nothing for an unknown ID.
   */
  releaseVolumes?(id: string): Promise<void>;
  /**
   * Takes a snapshot of a running container with a `snapshotScope`, unless a matching snapshot exists. Only the
   * first call for a container has an effect. Also rejects if the container had to boot because a snapshot was
   * unusable. The container keeps running in every case.
   */
  snapshot?(id: string): Promise<void>;
  /** Returns the ports on which a running VM accepts clients. The fabric cannot see a VM's sockets. */
  listeners?(id: string, timeoutMs?: number): Promise<readonly ListeningSocket[]>;
  /** Removes the files that the runtime derived from images whose layers no longer exist. */
  prune?(): Promise<void>;
  /** Stops watching. Containers keep running. */
  close(): Promise<void>;
}

/**
 * Returns the runtimes that the machine has now, from file checks alone. The KVM trial runs in the background,
 * and calls `changed` if it has a new result.
 */
export type DetectRuntimes = (changed: () => void) => readonly RuntimeLabel[];

export type RuntimeErrorInfo =
  | { readonly code: "no-such-container"; readonly id: string }
  | { readonly code: "not-running"; readonly id: string }
  /**
   * The command is missing from the image, is not executable, or has a similar defect. Retrying will not
   * help.
   */
  | {
      readonly code: "bad-command";
      readonly id: string;
      readonly detail: string;
    }
  /**
   * This node cannot satisfy the spec, for example because a mount source is missing. Retrying will not help.
   */
  | { readonly code: "bad-spec"; readonly id: string; readonly detail: string }
  /** The source of a copy does not exist, or its destination cannot be written. */
  | {
      readonly code: "bad-path";
      readonly id: string;
      readonly path: string;
      readonly detail: string;
      /** The CLI commands that `detail` suggests to the user, in structured form. */
      readonly helps?: readonly Advice[];
    }
  /** The container's runtime lacks the operation, according to the table of runtimes. */
  | { readonly code: "unsupported"; readonly id: string; readonly detail: string }
  | { readonly code: "unavailable"; readonly detail: string }
  | { readonly code: "failed"; readonly id: string; readonly detail: string };

/**
 * Returns the reason for an error. The container ID is left out, because it means nothing to a user who knows
 * only the deployment.
 */
export function reasonOf(error: unknown): string {
  if (error instanceof RuntimeError && "detail" in error.info) return error.info.detail;
  return errorMessage(error);
}

export class RuntimeError extends Error {
  override readonly name = "RuntimeError";
  readonly info: RuntimeErrorInfo;
  constructor(message: string, info: RuntimeErrorInfo, options?: { cause?: unknown }) {
    super(message, options);
    this.info = info;
  }
}
