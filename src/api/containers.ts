/** The API for containers: logs, exec, attach, port forwarding, copies and resource usage. */
import type { ExecRequest, ExecSession, TerminalSize } from "../model/container/exec.ts";
import type { LogLine } from "../model/container/log-line.ts";
import type { Outcome } from "../model/outcome.ts";
import type { Problem } from "../model/problem.ts";
import type { Confinement } from "../model/rights/confinement.ts";
import type { PastUsageQuery, PastUsageView } from "../model/usage/past-usage.ts";
import type { UsageView } from "../model/usage/usage.ts";
import type { DeploymentKey } from "./deployments.ts";

export interface LogQuery {
  /** Undefined: all replicas, lines marked with theirs. */
  readonly replica?: number;
  /** By name; undefined: the first of the spec. */
  readonly container?: string;
  readonly follow: boolean;
  readonly tail?: number;
  /** Only lines of then or later; wall clock, milliseconds since 1970. */
  readonly sinceMs?: number;
  /** The last lines of the run that failed last, also of a replica that is gone; of any container unless one is named. */
  readonly previous?: boolean;
  /** Of a job: the run of this number; undefined: the newest. */
  readonly run?: number;
  /** With `previous`: among the runs of this version. */
  readonly version?: number;
  readonly signal: AbortSignal;
}

export interface ReplicaLogLine extends LogLine {
  readonly replica: number;
  /** No program wrote it: it says which try of a job follows, or which lines are missing. */
  readonly isNote?: true;
}

/** Of a deployment; without a replica one that runs, without a container the first of the spec. */
export interface ContainerChoice {
  readonly replica?: number;
  readonly container?: string;
}

/** What concerns single containers, wherever they run. */
export interface ContainersApi {
  /** Lines of all replicas or of one; with `follow` they go on through restarts and moves. */
  logs(key: DeploymentKey, query: LogQuery): Promise<Outcome<AsyncIterable<ReplicaLogLine>, Problem>>;
  /** Runs a command beside the program of a container. */
  exec(
    key: DeploymentKey,
    choice: ContainerChoice,
    request: ExecRequest,
    confinement?: Confinement,
  ): Promise<Outcome<ExecSession, Problem>>;
  /** Joins the program of a container, see `ContainerRuntime.attach`. */
  attach(
    key: DeploymentKey,
    choice: ContainerChoice,
    terminal: TerminalSize | undefined,
    confinement?: Confinement,
  ): Promise<Outcome<ExecSession, Problem>>;
  /** Connects to a port of a replica: its output and input are the connection's. */
  forward(
    key: DeploymentKey,
    choice: Omit<ContainerChoice, "container">,
    port: number,
    confinement?: Confinement,
  ): Promise<Outcome<ExecSession, Problem>>;
  /** A file or directory of a container as a tar archive. */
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
  /** New runs of one replica's containers, or of one of them, on the node that holds it. */
  restart(
    key: DeploymentKey,
    replica: number,
    container?: string,
    confinement?: Confinement,
  ): Promise<Outcome<void, Problem>>;
  /** What runs uses, on every reachable node or only on this one. */
  usage(scope: "fleet" | "node"): Promise<UsageView>;
  /** The last hour of it. `within`: without a namespace in the query, only these. */
  pastUsage(query: PastUsageQuery, within?: readonly string[]): Promise<PastUsageView>;
}
