/** The interface to a container daemon (containerd or Docker). `DaemonContainers` implements the rest. */
import { createHash } from "node:crypto";
import { errorMessage } from "../../../model/error-message.ts";
import type { ExecRequest, ExecSession } from "../../../model/container/exec.ts";
import type { Clock } from "../../../ports/clock.ts";
import { RuntimeError, type ContainerSpec } from "../../../ports/container-runtime.ts";
import type { Logger } from "../../../ports/logger.ts";
import type { MonitoredContainer, NewContainer } from "../monitored/container-kind.ts";
import { monitoredContainersDefaults, type MonitoredContainersOptions } from "../monitored/options.ts";
import type { RuntimeFeatures } from "../oci/make-bundle.ts";

export interface DaemonPorts {
  readonly clock: Clock;
  readonly log: Logger;
}

export interface DaemonOptions extends MonitoredContainersOptions {
  readonly socket: string;
  readonly copyCommand: readonly string[];
  /** Command line that starts `internal-bundle`. */
  readonly bundleCommand: readonly string[];
  /** Time allowed for a request that does not wait for a program. */
  readonly requestTimeoutMs: number;
  /** Time that the daemon gets to report an exit or to delete a container, before the agent continues alone. */
  readonly graceMs: number;
  /** Pause before a failed request is repeated. */
  readonly retryMs: number;
}

export const daemonDefaults = {
  ...monitoredContainersDefaults,
  requestTimeoutMs: 120_000,
  graceMs: 30_000,
  retryMs: 2_000,
} as const;

/** Methods reject if the daemon is unreachable. */
export interface Daemon {
  readonly name: string;
  /** True if a created container already has a process, so that `wait` may be called before `start`. */
  readonly createsProcess: boolean;
  features(spec: ContainerSpec): RuntimeFeatures;
  /** Returns whether the container's program is a host process in the container's cgroup. */
  hasVisibleProcess(container: MonitoredContainer): boolean;
  /** Creates the container from its complete bundle. Returns the pid, if there is a process. */
  create(container: NewContainer): Promise<number | undefined>;
  /** Starts the program unless an earlier agent has. Returns the pid, if the start has changed it. */
  start(container: MonitoredContainer): Promise<number | undefined>;
  /** Signals a container whose program the agent cannot signal directly. */
  signal(container: MonitoredContainer, signal: number): Promise<void>;
  /** Waits for the exit code. Returns undefined if the daemon no longer has the container. */
  wait(container: MonitoredContainer, signal: AbortSignal): Promise<number | undefined>;
  /** Copies the remaining output of an exited container to its relay. */
  drain?(container: MonitoredContainer, signal: AbortSignal): Promise<void>;
  exec(container: MonitoredContainer, request: ExecRequest): Promise<ExecSession>;
  /** Kills and deletes a container. Does nothing if it is missing. */
  remove(id: string): Promise<void>;
  /** Returns the IDs of this adapter's containers in the daemon. */
  ids(): Promise<readonly string[]>;
  diskDirectories?(container: MonitoredContainer): readonly string[];
  prune?(): Promise<void>;
  close?(): void;
}

export const ownerLabel = "muster.owner";
export const idLabel = "muster.container";

/** Returns the value that distinguishes this adapter's objects from those of other agents in the daemon. */
export function ownerOf({ root }: Pick<DaemonOptions, "root">): string {
  return shortHash(root);
}

export function labelsOf(options: Pick<DaemonOptions, "root">, id: string): Record<string, string> {
  return { [ownerLabel]: ownerOf(options), [idLabel]: id };
}

/** Returns a container's name in the daemon. containerd allows 76 characters, and no adjacent separators. */
export function nameInDaemon({ root }: Pick<DaemonOptions, "root">, id: string): string {
  return `${id.slice(0, 63)}-${shortHash(`${root}/${id}`)}`.replaceAll(/[.-]+/g, "-");
}

function shortHash(text: string): string {
  return createHash("sha256").update(text).digest("hex").slice(0, 12);
}

export function unreachable(name: string, socket: string, cause: unknown): RuntimeError {
  const detail = `${name} does not respond at ${socket} (${errorMessage(cause)}): start it, or correct the setting ${name.toLowerCase()}-socket`;
  return new RuntimeError(detail, { code: "unavailable", detail }, { cause });
}
