/**
 * The API for operations on a single container on any node. Each operation looks up the deployment, then
 * calls the replica's node.
 */
import { causeText } from "../../model/causes/cause.ts";
import type {
  ContainersApi,
  ContainerChoice,
  LogQuery,
  NamespaceLogQuery,
  ReplicaLogLine,
} from "../../api/containers.ts";
import type { DeploymentKey } from "../../api/deployments.ts";
import { advise } from "../../model/problems/advice-text.ts";
import type { ExecRequest, ExecSession, TerminalSize } from "../../model/container/exec.ts";
import type { Confinement } from "../../model/permissions/confinement.ts";
import type { NodeId } from "../../model/ids.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import type { PastUsageQuery, PastUsageView } from "../../model/usage/past-usage.ts";
import { ProblemError, type Problem } from "../../model/problems/problem.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import type { NodeUsageView, UsageView } from "../../model/usage/usage.ts";
import type { DeploymentView } from "../../model/views.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { workloadOf } from "../../model/deployment/workload.ts";
import { methods } from "../../wire/rpc/methods.ts";
import type { PromiseTableDriver } from "../promises/promise-table-driver.ts";
import { Forwards, type ForwardsPorts } from "./forwards.ts";
import { FileCopy, type FileCopyPorts } from "./file-copy.ts";
import { asUnreachable, problemFrom } from "./failures.ts";
import type { FleetHistoryPorts } from "./log-history/fleet-history.ts";
import { LogHistory } from "./log-history/log-history.ts";
import { LogStreams, type CurrentQuery } from "./log-streams.ts";
import {
  chosenContainer,
  accessProblem,
  hasFiles,
  isAttachable,
  isRunning,
  sourceProblem,
  replicaMovedProblem,
  unknownContainer,
  type ChosenContainer,
} from "./chosen-container.ts";
import { PastUsage, type PastUsagePorts } from "./past-usage.ts";
import { previousLogs } from "./previous-logs.ts";
import { OutputSweep } from "./output-sweep.ts";
import { RunLogs, type RunLogsPorts } from "./run-logs.ts";
import { Sessions } from "./sessions.ts";
import type { Fabric } from "../../ports/fabric.ts";
import { withAwakeReasons } from "./awake-reasons.ts";
import {
  gatherUsage,
  ownUsage,
  withSleepingContainers,
  type UsagePorts,
  withoutHolders,
  withTraffic,
} from "./usage.ts";
import type { CohortMembers } from "../cohorts/cohort-members.ts";
import type { MemberSelection } from "../fleet/listings.ts";
import type { WaitingClient } from "../../api/writes.ts";
import { failedChange } from "../peers/deadlines.ts";
import { jsonOf } from "../../wire/encoding/codec.ts";
import { nodeUsageViewSchema } from "../../wire/views/usage.ts";

export interface ContainersPorts
  extends FileCopyPorts, ForwardsPorts, UsagePorts, PastUsagePorts, RunLogsPorts, FleetHistoryPorts {
  readonly inspect: (key: DeploymentKey) => Promise<Outcome<DeploymentView, Problem>>;
  readonly promiseTable: PromiseTableDriver;
  readonly cohortMembers: Pick<CohortMembers, "all">;
  readonly fabric: Pick<Fabric, "list" | "holds">;
}

export interface ContainersOptions {
  readonly id: NodeId;
  readonly name: string;
  readonly fleetPrefix: string;
}

const restartTimeoutMs = 2_000;

export class Containers implements ContainersApi {
  readonly past: PastUsage;
  readonly outputSweep: OutputSweep;
  readonly #ports: ContainersPorts;
  readonly #node: ContainersOptions;
  readonly #sessions: Sessions;
  readonly #fileCopy: FileCopy;
  readonly #forwards: Forwards;
  readonly #logs: LogStreams;
  readonly #runLogs: RunLogs;
  readonly #history: LogHistory;

  constructor(ports: ContainersPorts, node: ContainersOptions) {
    this.#ports = ports;
    this.#node = node;
    this.#sessions = new Sessions(ports);
    this.#fileCopy = new FileCopy(ports);
    this.#forwards = new Forwards(ports, node);
    this.#logs = new LogStreams(ports);
    this.#runLogs = new RunLogs(ports, this.#logs);
    this.#history = new LogHistory(ports, this.#logs, (view, query) => this.#logsOf(view, query));
    this.outputSweep = new OutputSweep(ports);
    this.past = new PastUsage(ports, () => ownUsage(ports, node));
    ports.peers.handle(methods.restart, (_from, { promise, container }) => ({
      isHeld: ports.promiseTable.restart(promise, container, causeText("restart-requested")),
    }));
    ports.peers.handle(methods.lastWords, (_from, request) =>
      ports.promiseTable.crashOutput.respond(request, ports.promiseTable.entries()),
    );
    ports.discovery.serve(methods.usage);
    ports.peers.handle(methods.usage, async () => ({
      json: jsonOf(nodeUsageViewSchema, await this.#ownUsage()),
    }));
  }

  async logs(key: DeploymentKey, query: LogQuery): Promise<Outcome<AsyncIterable<ReplicaLogLine>, Problem>> {
    if (query.history === true)
      return query.previous === true || query.run !== undefined
        ? refused({ code: "invalid-request", message: "history cannot be combined with previous or run" })
        : this.#history.ofDeployment(key, query);
    if (query.previous === true && query.follow)
      return refused({
        code: "invalid-request",
        message: "cannot follow the logs of a previous run, because its container has exited",
      });
    if (query.previous !== true && query.version !== undefined)
      return refused({
        code: "invalid-request",
        message: "a version can be selected only for the logs of previous runs",
        next: "add --previous",
      });
    const view = await this.#ports.inspect(key);
    return view.ok ? this.#logsOf(view.value, query) : view;
  }

  namespaceLogs(namespace: string, query: NamespaceLogQuery): Promise<AsyncIterable<ReplicaLogLine>> {
    return this.#history.ofNamespace(namespace, query);
  }

  async #logsOf(view: DeploymentView, query: CurrentQuery): ReturnType<ContainersApi["logs"]> {
    const key = { namespace: view.namespace, name: view.name };
    if (workloadOf(view.spec).kind === "job") {
      const unknown = unknownContainer(view, query.container);
      return unknown === undefined ? this.#runLogs.logs(view, query) : refused(unknown);
    }
    if (query.run !== undefined)
      return refused({
        code: "invalid-request",
        message: `${deploymentName(key)} is not a job, so it has no runs`,
      });
    if (query.previous === true) return previousLogs(this.#ports, view, query);
    return this.#logs.logs(view, query, () => this.#ports.inspect(key));
  }

  exec(
    key: DeploymentKey,
    choice: ContainerChoice,
    request: ExecRequest,
    confinement?: Confinement,
  ): Promise<Outcome<ExecSession, Problem>> {
    return this.#withContainer(key, { ...choice, ...confinement }, isRunning, (chosen, { spec }) => {
      // No quota limits a holder's container.
      if (spec.holder !== undefined)
        throw new ProblemError({
          code: "conflict",
          message: "a volume cannot run a command",
          next: "run the command in a deployment that uses it",
        });
      return this.#sessions.exec(chosen, request);
    });
  }

  attach(
    key: DeploymentKey,
    choice: ContainerChoice,
    terminal: TerminalSize | undefined,
    confinement?: Confinement,
  ): Promise<Outcome<ExecSession, Problem>> {
    return this.#withContainer(key, { ...choice, ...confinement }, isAttachable, (chosen) =>
      this.#sessions.attach(chosen, terminal),
    );
  }

  forward(
    key: DeploymentKey,
    choice: Omit<ContainerChoice, "container">,
    port: number,
    confinement?: Confinement,
  ): Promise<Outcome<ExecSession, Problem>> {
    return this.#withContainer(key, { ...choice, ...confinement }, isRunning, (chosen) =>
      this.#forwards.open(chosen, port),
    );
  }

  copyOut(
    key: DeploymentKey,
    choice: ContainerChoice,
    path: string,
    confinement?: Confinement,
  ): Promise<Outcome<AsyncIterable<Uint8Array>, Problem>> {
    return this.#withContainer(key, { ...choice, ...confinement }, hasFiles, (chosen) =>
      this.#fileCopy.out(chosen, path),
    );
  }

  copyIn(
    key: DeploymentKey,
    choice: ContainerChoice,
    { path, archive }: { readonly path: string; readonly archive: AsyncIterable<Uint8Array> },
    confinement?: Confinement,
  ): Promise<Outcome<void, Problem>> {
    return this.#withContainer(key, { ...choice, ...confinement }, hasFiles, (chosen) =>
      this.#fileCopy.in(chosen, path, archive),
    );
  }

  async restart(
    key: DeploymentKey,
    replica: number,
    container?: string,
    caller?: Confinement & WaitingClient,
  ): Promise<Outcome<void, Problem>> {
    const isHeld = ({ replica: { phase } }: ChosenContainer): boolean => phase !== "broken";
    const choice = { replica, ...omitUndefined({ container }) };
    return this.#withContainer(
      key,
      { ...choice, ...caller },
      isHeld,
      async ({ replica: { node, nodeName, promise } }, { spec }) => {
        const name = deploymentName(key);
        if (spec.holder !== undefined)
          throw new ProblemError({
            code: "conflict",
            message: `${name} has no replica to restart`,
            next: "restart the deployments that use it",
          });
        if (spec.template.restart === "never")
          throw new ProblemError({
            code: "conflict",
            message: `cannot restart replica ${replica} of ${name}: its restart policy is "never"`,
            ...advise`${{ kind: "restart", deployment: name }} replaces all replicas`,
          });
        const request = { promise, ...omitUndefined({ container }) };
        const response = await this.#ports.peers
          .call(node, methods.restart, request, restartTimeoutMs, caller)
          .catch((error: unknown) => {
            const problem = problemFrom(asUnreachable("the request", nodeName, error));
            const check = advise`${{ kind: "inspect", deployment: name }} shows whether the replica has restarted`;
            throw new ProblemError(failedChange(error, problem, check));
          });
        if (!response.isHeld) throw new ProblemError(replicaMovedProblem(nodeName));
      },
    );
  }

  /**
   * Looks up the deployment, selects a container and calls `act` on it. Converts any failure into a problem
   * that names the replica.
   */
  async #withContainer<T>(
    key: DeploymentKey,
    choice: ContainerChoice & Confinement,
    isFit: (chosen: ChosenContainer, view: DeploymentView) => boolean,
    act: (chosen: ChosenContainer, view: DeploymentView) => Promise<T>,
  ): Promise<Outcome<T, Problem>> {
    const view = await this.#ports.inspect(key);
    if (!view.ok) return view;
    const chosen = chosenContainer(view.value, choice, isFit);
    if (!chosen.ok) return chosen;
    const accessProblem =
      choice.isConfined === true ? await this.#accessProblem(view.value, chosen.value) : undefined;
    if (accessProblem !== undefined) return refused(accessProblem);
    const { replica, nodeName } = chosen.value.replica;
    try {
      return ok(await act(chosen.value, view.value));
    } catch (error) {
      const problem = problemFrom(asUnreachable("the request", nodeName, error));
      return refused({ ...problem, message: `${deploymentName(key)}/${replica}: ${problem.message}` });
    }
  }

  async #accessProblem(view: DeploymentView, { replica }: ChosenContainer): Promise<Problem | undefined> {
    const own = accessProblem(view, replica);
    const from = view.spec.template.oneOff?.from;
    if (own !== undefined || from === undefined) return own;
    const source = await this.#ports.inspect({ namespace: view.namespace, name: from });
    return source.ok ? sourceProblem(source.value) : source.error;
  }

  async usage(scope: "fleet" | "node", selection: MemberSelection = {}): Promise<UsageView> {
    if (scope === "node") return { nodes: [await this.#ownUsage()], unreachable: [] };
    return gatherUsage(this.#ports, selection, () => this.#ownUsage());
  }

  pastUsage(query: PastUsageQuery, within?: readonly string[]): Promise<PastUsageView> {
    return this.past.gather(query, within);
  }

  async #ownUsage(): Promise<NodeUsageView> {
    const usage = withTraffic(await ownUsage(this.#ports, this.#node), this.#ports.cohortMembers.all());
    const entries = this.#ports.promiseTable.entries();
    const listed = withSleepingContainers(withoutHolders(usage, entries), entries);
    return withAwakeReasons(listed, entries, this.#ports.fabric.holds);
  }
}
