/** The API for containers: logs, exec, attach, port forwarding, copies and resource usage. */
import type { ExecRequest, ExecSession, TerminalSize } from "../model/container/exec.ts";
import type { LogLine } from "../model/container/log-line.ts";
import type { Outcome } from "../model/outcome.ts";
import type { Problem } from "../model/problems/problem.ts";
import type { Confinement } from "../model/permissions/confinement.ts";
import type { PastUsageQuery, PastUsageView } from "../model/usage/past-usage.ts";
import type { UsageView } from "../model/usage/usage.ts";
import type { DeploymentKey } from "./deployments.ts";
import type { NodeSelection } from "../model/fleet/listing.ts";
import type { WaitingClient } from "./writes.ts";

export interface LogQuery {
  /** If undefined, the logs of all replicas are returned, and each line names its replica. */
  readonly replica?: number;
  /** Container name. Defaults to the first container in the spec. */
  readonly container?: string;
  readonly follow: boolean;
  readonly tail?: number;
  /** Skips lines older than this time, in milliseconds since the Unix epoch. */
  readonly sinceMs?: number;
  /**
   * If true, returns the last lines of the most recent container run that failed, even if its replica is
   * gone. Considers all containers unless `container` is set.
   */
  readonly previous?: boolean;
  /** For jobs: the run number. Defaults to the latest run. */
  readonly run?: number;
  /**
   * If true, also returns the lines of removed replicas and of all runs of a job, in time order. The deployment
   * may have been deleted.
   */
  readonly history?: boolean;
  /** With `previous` or `history`: considers only containers that ran this version of the deployment. */
  readonly version?: number;
  readonly signal: AbortSignal;
}

export type NamespaceLogQuery = Pick<LogQuery, "follow" | "tail" | "sinceMs" | "signal">;

export interface ReplicaLogLine extends LogLine {
  readonly replica: number;
  /** True for a line that Muster inserted, to announce a job's next attempt or to report missing lines. */
  readonly isNote?: true;
  /** The deployment's name. This field and the following ones are set only with `history`, where known. */
  readonly name?: string;
  readonly nodeName?: string;
  readonly templateHash?: string;
  /** The number that the deployment's version history now has for `templateHash`. */
  readonly version?: number;
  readonly run?: number;
}

/**
 * Selects a container of a deployment. The defaults are any running replica and the first container in the
 * spec.
 */
export interface ContainerChoice {
  readonly replica?: number;
  readonly container?: string;
}

/** Operations on individual containers, on any node. */
export interface ContainersApi {
  /**
   * Streams the logs of one or all replicas. With `follow`, the stream continues across restarts and moves.
   */
  logs(key: DeploymentKey, query: LogQuery): Promise<Outcome<AsyncIterable<ReplicaLogLine>, Problem>>;
  /** Streams the logs of all deployments in a namespace, as `logs` does with `history`. */
  namespaceLogs(namespace: string, query: NamespaceLogQuery): Promise<AsyncIterable<ReplicaLogLine>>;
  /** Runs an additional command in a container. */
  exec(
    key: DeploymentKey,
    choice: ContainerChoice,
    request: ExecRequest,
    confinement?: Confinement,
  ): Promise<Outcome<ExecSession, Problem>>;
  /** Attaches to a container's main process. See `ContainerRuntime.attach`. */
  attach(
    key: DeploymentKey,
    choice: ContainerChoice,
    terminal: TerminalSize | undefined,
    confinement?: Confinement,
  ): Promise<Outcome<ExecSession, Problem>>;
  /**
   * Opens a TCP connection to a replica's port. The session's input and output carry the connection's bytes.
   */
  forward(
    key: DeploymentKey,
    choice: Omit<ContainerChoice, "container">,
    port: number,
    confinement?: Confinement,
  ): Promise<Outcome<ExecSession, Problem>>;
  /** Returns a file or directory of a container as a tar archive. */
  copyOut(
    key: DeploymentKey,
    choice: ContainerChoice,
    path: string,
    confinement?: Confinement,
  ): Promise<Outcome<AsyncIterable<Uint8Array>, Problem>>;
  /** Unpacks a tar archive in a container. */
  copyIn(
    key: DeploymentKey,
    choice: ContainerChoice,
    copy: { readonly path: string; readonly archive: AsyncIterable<Uint8Array> },
    confinement?: Confinement,
  ): Promise<Outcome<void, Problem>>;
  /** Restarts one or all containers of a replica in place, on the same node. */
  restart(
    key: DeploymentKey,
    replica: number,
    container?: string,
    caller?: Confinement & WaitingClient,
  ): Promise<Outcome<void, Problem>>;
  /** Returns the current resource usage of containers, on all reachable nodes or only on this one. */
  usage(scope: "fleet" | "node", selection?: NodeSelection): Promise<UsageView>;
  /**
   * Returns the resource usage of the last hour. If the query names no namespace, only the namespaces in
   * `within` are included.
   */
  pastUsage(query: PastUsageQuery, within?: readonly string[]): Promise<PastUsageView>;
}
