/**
 * Runs containers. Life of one: create (root mounted, process made but not begun), start, ends by
 * itself or by signal, remove. Containers outlive the agent: a new agent finds them again with `list`.
 *
 * Every method is idempotent by container id: creating what exists, starting what runs, removing what
 * is gone all succeed. Calls for different containers may run at the same time; calls for one container
 * are made one after another by the keeper. Failures are RuntimeError.
 */
import type { Advice } from "../model/advice.ts";
import type { TerminalSize, ExecRequest, ExecSession } from "../model/container/exec.ts";
import type { LogLine } from "../model/container/log-line.ts";
import { errorMessage } from "../model/error-message.ts";
import type { LimitCounts } from "../model/limit-hits.ts";
import type {
  FileSpec,
  ContainerResources,
  Propagation,
  RuntimeSettings,
  SharedSettings,
} from "../model/spec.ts";
import type { MachineNamespace } from "../model/template.ts";
import type { ContainerCounters } from "../model/usage/usage.ts";

/** What is put into the file tree; volumes have become directories of the machine by now. */
export type ContainerMount =
  | {
      readonly kind: "bind";
      readonly source: string;
      readonly target: string;
      readonly readOnly: boolean;
      /** While it is empty it begins with what the image has at the target. */
      readonly isVolume?: true;
      /** Of a volume: what is mounted of it, relative. It is made as a directory where it is missing, and no link is followed. */
      readonly subpath?: string;
      /** Undefined: `slave` for a directory that the runtime's own lies in, whose mounts would else be kept from going; otherwise none. */
      readonly propagation?: Propagation;
    }
  | { readonly kind: "tmpfs"; readonly target: string; readonly sizeBytes: number };

/**
 * What is undefined has the value that a template has by default, and a limit of 0 is none;
 * without `pids` a container may have as many as the node lets any have.
 * Containers that share a sandbox or a network have the same shared settings. The servers of `resolvers` are for `names.server`
 * to ask, where there is that.
 */
export interface ContainerSpec extends Partial<RuntimeSettings & ContainerResources>, SharedSettings {
  /** `[a-z0-9][a-z0-9.-]{0,126}`; unique on the node, never used again for another run. */
  readonly id: string;
  /** Given back by `list`, so that a new agent knows what a container belongs to. */
  readonly labels: Readonly<Record<string, string>>;
  /** Unpacked image layers, lowest first; the writable layer is the runtime's. */
  readonly layers: readonly string[];
  readonly args: readonly string[];
  /** `NAME=value` lines. */
  readonly env: readonly string[];
  readonly workingDirectory: string;
  /** `uid[:gid]` or names resolved in the image; empty for root. */
  readonly user: string;
  readonly hostname: string;
  /** What the hostname resolves to inside; undefined for a loopback address. */
  readonly addresses?: readonly string[];
  /** Whom the program asks for names, and in which domains short ones are first; undefined: the machine's resolvers. */
  readonly names?: { readonly server: string; readonly domains: readonly string[] };
  /** A network namespace to join; undefined for one of its own with only loopback. */
  readonly networkNamespace?: string;
  /** In which it is as the machine's programs are, and has none of its own. Never one that `networkNamespace` or `sandbox` give it. */
  readonly machineNamespaces?: readonly MachineNamespace[];
  /** Containers with one sandbox share IPC; undefined for a namespace of its own. `[a-z0-9][a-z0-9.-]{0,126}`. */
  readonly sandbox?: string;
  /** 0 means no limit. */
  readonly cpuMillis: number;
  readonly memoryBytes: number;
  /** Where cores are short it gets its part of them by this; undefined: by `cpuMillis`. 0: as one that says nothing. */
  readonly reservedCpuMillis?: number;
  readonly mounts?: readonly ContainerMount[];
  /**
   * Directories that the image's program writes to, as the image names them: they are there and can be written to,
   * also under a read-only root, and what is in them goes on in the container that takes this one's place, but for one with a user namespace.
   * What a mount covers or the system has is left out.
   */
  readonly imageVolumes?: readonly string[];
  /** Name or absolute path of a runtime, such as `runc`; undefined: the node's default. */
  readonly runtime?: string;
  /**
   * Id of a container that has ended, whose place this one takes: its output is kept before this one's, as far as the
   * limits of both allow, and it is gone when `create` resolves. While that has not happened it stays as it is.
   */
  readonly replaces?: string;
  /** Its input ends with that of the first session that is attached. Undefined: the input outlasts sessions. */
  readonly hasOneCaller?: true;
  /** Its programs connect to unix sockets of the machine in its mounts. Undefined: a runtime with a kernel of its own may refuse that. */
  readonly opensSockets?: true;
}

export interface ContainerStatus {
  readonly id: string;
  readonly labels: Readonly<Record<string, string>>;
  /**
   * `unknown`: it ended and nobody can say how (its monitor died, or the machine did),
   * or it runs on without a monitor, so that neither its output nor its end will be known.
   * Removing it ends it for certain.
   */
  readonly phase: "created" | "running" | "exited" | "unknown";
  /** Of the program, while that is there. */
  readonly pid?: number;
  /** True for an `unknown` one whose program never began: whoever made it died before. */
  readonly isUnbegun?: boolean;
  /** 128 + signal for a death by signal. Present when exited. */
  readonly exitCode?: number;
  readonly oomKilled?: boolean;
  /** Why the node ended it, for people; undefined when it was not the node. */
  readonly message?: string;
}

export interface LogReadOptions {
  /**
   * Wait for more until the container is removed or the signal aborts.
   * Without it nothing comes that was written after the reading began.
   */
  readonly follow: boolean;
  /** Only the last so many lines; undefined means all that is kept. */
  readonly tail?: number;
  /** Only what was written then or later; wall clock, milliseconds since 1970. `tail` counts among those. */
  readonly sinceMs?: number;
  readonly signal: AbortSignal;
}

/** A reader who wants a rate takes two. */
export interface ContainerUsage extends ContainerCounters {
  readonly id: string;
  readonly labels: Readonly<Record<string, string>>;
  /** Monotonic milliseconds of this node; differences mean something, the value does not. */
  readonly atMs: number;
}

export interface AttachOptions {
  readonly terminal?: TerminalSize | undefined;
  /** The session is the only source of input for a container with `hasOneCaller`, and the program is killed if it breaks before `closeInput`. */
  readonly ownsInput?: boolean;
}

export interface ContainerRuntime {
  create(spec: ContainerSpec): Promise<void>;
  start(id: string): Promise<void>;
  /** A signal number to the container's first process; harmless when it has ended. */
  signal(id: string, signal: number): Promise<void>;
  /** Another content for the file that has this place among the `files` of its spec. The program sees it at once, also where it has it open. */
  rewrite(id: string, index: number, file: FileSpec): Promise<void>;
  /** Kills what still runs, unmounts, and forgets the container with its logs. */
  remove(id: string): Promise<void>;
  /** All containers this runtime keeps under its own directory, ended ones included. */
  list(): Promise<readonly ContainerStatus[]>;
  /**
   * Called with the new status whenever a container ends or becomes `unknown`, at least once for each;
   * the returned function stops it.
   */
  watch(listener: (status: ContainerStatus) => void): () => void;
  logs(id: string, options: LogReadOptions): AsyncIterable<LogLine>;
  /**
   * A program that is not there ends at once with 127, one that cannot be executed with 126; why is said on
   * its standard error. Rejects only when nothing can be run in the container.
   */
  exec(id: string, request: ExecRequest): Promise<ExecSession>;
  /**
   * Joins the container's own program: its output from now on, its input when it was made with one. `kill` and the
   * end of the input only let go of it; the exit code is the container's. Who joins a container that is made and not
   * started gets every byte: the program waits for a slow reader.
   */
  attach(id: string, options?: AttachOptions): Promise<ExecSession>;
  /**
   * A file or directory as a tar archive whose first name is the last one of `path`. Links on the way lead where
   * they lead for the program inside. Owners, modes and times are kept. Not only for what runs.
   */
  copyOut(id: string, path: string): Promise<AsyncIterable<Uint8Array>>;
  /**
   * Unpacks a tar archive: into `path` when that is a directory, else under the name `path`, whose directory has to
   * exist. Resolves when all of it is there; after a failure some of it may be.
   */
  copyIn(id: string, path: string, archive: AsyncIterable<Uint8Array>): Promise<void>;
  /** Of all that run. */
  usage(): Promise<readonly ContainerUsage[]>;
  /** Of one container, cheap enough to be asked every few seconds; all 0 where nothing is counted, or there is no such container. */
  limitCounts(id: string): Promise<LimitCounts>;
  /** The paths among `imageVolumes` that have files which the container or one that it replaced has written. Empty for an unknown id. */
  writtenVolumes(id: string): Promise<readonly string[]>;
  /** Stops watching; containers go on. */
  close(): Promise<void>;
}

export type RuntimeErrorInfo =
  | { readonly code: "no-such-container"; readonly id: string }
  | { readonly code: "not-running"; readonly id: string }
  /** The program is missing in the image, not executable, or the like: starting again will not help. */
  | {
      readonly code: "bad-command";
      readonly id: string;
      readonly detail: string;
    }
  /**
   * This node cannot carry out what is asked for, such as a mount whose source it does not have:
   * starting again will not help.
   */
  | { readonly code: "bad-spec"; readonly id: string; readonly detail: string }
  /** What is to be copied is not there, or cannot be put there. */
  | {
      readonly code: "bad-path";
      readonly id: string;
      readonly path: string;
      readonly detail: string;
      /** The commands that `detail` names, as data. */
      readonly helps?: readonly Advice[];
    }
  | { readonly code: "unavailable"; readonly detail: string }
  | { readonly code: "failed"; readonly id: string; readonly detail: string };

/** What went wrong, without the container's id, which says nothing to whoever knows it by its deployment. */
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
