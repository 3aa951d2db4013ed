/**
 * The view model of one deployment, shared by both dashboards. All texts are sanitized. `name` and `key` are
 * for API requests, and `label` is for display.
 */
import type { NameRow } from "../../../client/ingress/overview.ts";
import type { IngressProblem } from "../../../client/ingress/problems.ts";
import {
  details,
  formatPlainSymptom,
  formatStatus,
  formatProblem,
  hintsOf,
  type SuggestedFix,
} from "../../../format/deployment-status.ts";
import { joined } from "../../../format/counting.ts";
import type { DeploymentName, NodeId, PromiseId } from "../../../model/ids.ts";
import { formatBlocked } from "../../../format/health.ts";
import { needsAttention, type Health, type RatedDeployment } from "../../../model/problems/health.ts";
import { addOnOf } from "../../../model/problems/health-groups.ts";
import { sanitize } from "../../../model/sanitize.ts";
import type { ContainerRate } from "../../../model/usage/usage-rates.ts";
import type { NodeView, ReplicaView } from "../../../model/views.ts";
import type { WatchedDeployment } from "../../../model/watch/stream.ts";
import { formatPublishedPorts } from "../../../format/published-ports.ts";
import { jobRow, type JobRow } from "./job-row.ts";
import type { Application, DashboardState } from "./dashboard-state.ts";
import { formatReason } from "../../../format/event-cause.ts";
import {
  formatAwakeReason,
  withClientName,
  phaseWithSleep,
  sleepStateOf,
  formatPhaseAge,
} from "../../../format/sleep-status.ts";
import { formatTraffic } from "../../../format/traffic.ts";
import { formatVmStarts } from "../../../format/runtimes.ts";
import { displayedCopies, formatCopies } from "../../../format/copies-status.ts";
import { needs, type Need, type DeploymentProblem } from "../../../model/problems/deployment-problem.ts";
import { availableCopies } from "../../../model/problems/copies-diagnosis.ts";
import { countedWithVolumes, formatName } from "../../../format/volume-names.ts";
import { volumeOfHolderName } from "../../../model/storage/guest-volume.ts";
import { knownMemoryBytes } from "../../../model/usage/usage.ts";
import type { BackupSummary } from "../../../format/backup-summary.ts";

/** Resource usage. Undefined means unknown. */
export interface ResourceUsage {
  /** Thousandths of a core. */
  readonly cpuMillis: number | undefined;
  readonly memoryBytes: number | undefined;
  /** The sum of the containers' limits. Absent if a container has none. */
  readonly memoryLimitBytes?: number;
}

export interface DeploymentRow extends ResourceUsage {
  readonly name: DeploymentName;
  readonly key: { readonly namespace: string; readonly name: string };
  /** The display name, such as `web` or `shop/mailer`. */
  readonly label: string;
  readonly application: Application | undefined;
  /** For an add-on outside any application: the application with which it is listed. */
  readonly listedWith?: Application | undefined;
  /** The name of the add-on that the deployment runs, such as `backup`. */
  readonly addOn: string | undefined;
  /** Set if the row shows a shared replicated volume. Such a row has no replicas and no images. */
  readonly volume: { readonly name: string; readonly users: readonly string[] } | undefined;
  /** The deployment's state. Undefined if no member of its cohort has ever responded. */
  readonly is: WatchedDeployment | undefined;
  /** Whether no leader has confirmed the state, so the row shows the last known values. */
  readonly isUnsure: boolean;
  readonly health: Health;
  /** Whether the deployment has a problem, as opposed to a change in progress. */
  readonly needsAttention: boolean;
  /** The kind of action that the deployment's most severe problem needs. Undefined if it has no problem. */
  readonly needs: Need | undefined;
  /** Running and desired replicas, such as `2/3`, or `job` between the runs of a job. */
  readonly runs: string;
  /** Set if the deployment has replicas, and its leader confirms that none of them is awake. */
  readonly sleep: "asleep" | "waking" | undefined;
  readonly job: JobRow | undefined;
  /** The STATUS column of `muster ps`, in simpler wording. */
  readonly status: string;
  /**
   * The problems to show, most severe first: the first of each kind, and every problem that a program reports
   * about itself.
   */
  readonly problems: readonly ProblemRow[];
  readonly images: readonly string[];
  /** The PORTS column of `muster ps`. */
  readonly ports: readonly string[];
  /** The deployment's ingress hosts. */
  readonly names: readonly NameRow[];
  /** The figures of the last minute's requests, in the order of `trafficTitles`. Empty without requests. */
  readonly traffic: readonly string[];
  /** Labels such as `tier=web`. */
  readonly labels: readonly string[];
  /**
   * The names of the nodes that have a replica of the deployment, except replicas that were lost with their
   * node.
   */
  readonly on: readonly string[];
  readonly leader: string | undefined;
  readonly voters: readonly string[];
  /** A description of the cohort, such as `leader n1, voters n1 n2 n3; tolerates the loss of one of them`. */
  readonly cohortText: string;
  /** A description of the nodes that hold the deployment's data. Undefined if the deployment has no data. */
  readonly dataText: string | undefined;
  readonly backup: BackupSummary | undefined;
  readonly replicas: readonly ReplicaRow[];
  /** The row's cells in the deployment-by-node matrix, in the order of the view model's `machines`. */
  readonly cells: readonly Cell[];
}

export interface ProblemRow {
  readonly kind: DeploymentProblem["kind"] | "blocked" | `entrance-${IngressProblem["kind"]}`;
  /** The ID of a problem that a program reports. */
  readonly id?: string;
  readonly needs: Need;
  readonly what: string;
  /** A hint on how to fix the problem. Empty if there is nothing to do. */
  readonly next: string;
  /** The same hint as structured data, for key bindings and buttons. */
  readonly helps: readonly SuggestedFix[];
  /** The command that `next` suggests. Set only for ingress problems, whose `helps` is empty. */
  readonly command?: string;
}

/** One replica, which corresponds to one node's promise. */
export interface ReplicaRow extends ResourceUsage {
  readonly deployment: DeploymentName;
  readonly label: string;
  readonly replica: number;
  readonly promise: PromiseId;
  readonly node: NodeId;
  readonly nodeName: string;
  /** The status symbol to draw for the replica. */
  readonly mark: "runs" | "sleeps" | "starts" | "fails" | "ends";
  /** The phase, such as `running`, `asleep`, `not ready`, `restarting` or `lost`. */
  readonly phase: string;
  /**
   * The state of the replica's promise, as in `muster promises`: `kept` (ready or stopping), `late` (not
   * ready) or `broken` (lost with its node).
   */
  readonly assessment: "kept" | "late" | "broken";
  /** The time spent in the current phase, such as `6m`. */
  readonly age: string;
  readonly restarts: number;
  /** The status message from the replica's node, or else the first reasons why the replica is awake. May be empty. */
  readonly message: string;
  /** The way in which a VM runs, such as `kvm, snapshot`. Empty for other runtimes. */
  readonly vm: string;
  /** The container names, with init containers first. */
  readonly containers: readonly string[];
}

/** One cell of the deployment-by-node matrix: a deployment's replicas and Raft roles on one node. */
export interface Cell {
  readonly nodeName: string;
  readonly replicas: readonly ReplicaRow[];
  readonly votes: boolean;
  readonly leads: boolean;
  /** Whether replicas are waiting for data that is on this node. */
  readonly hasAwaitedData: boolean;
  /** The worst state of the copies of replicated volumes on this node. */
  readonly copy?: "current" | "outdated" | "unknown";
  /** The cell as text for a screen reader, such as `replica 0 running, leader`. Empty for an empty cell. */
  readonly words: string;
}

export interface RowContext {
  readonly nowMs: number;
  readonly state: DashboardState;
  readonly machines: readonly NodeView[];
  /** The usage rates of this deployment's containers. */
  readonly rates: readonly ContainerRate[];
}

export function deploymentRow(
  { name, problems, health }: RatedDeployment,
  context: RowContext,
): DeploymentRow {
  const { state } = context;
  const is = state.deployments.get(name);
  const [namespace = "", own = ""] = name.split("/");
  const key = { namespace, name: own };
  const volume = is === undefined || is.outline.isHolder ? sharedVolumeOf(key, state) : undefined;
  const shortName = sanitize(namespace === "default" ? own : name);
  const label = volume === undefined ? shortName : formatName(shortName);
  const isUnsure = state.unsure.has(name);
  const blocked = formatBlocked(health);
  const blockers: readonly ProblemRow[] =
    blocked === undefined
      ? []
      : [
          {
            kind: "blocked",
            needs: needsAttention(health.severity) ? "attention" : "time",
            what: blocked,
            next: "",
            helps: [],
          },
        ];
  const need = needs.findLast((one) => [...blockers, ...problems].some((problem) => problem.needs === one));
  const replicas = (volume === undefined ? (is?.replicas ?? []) : []).map((one) =>
    replicaRow(one, { deployment: name, label }, problems, context),
  );
  const cohortLeader = isUnsure ? undefined : is?.steward;
  const nameOf = (node: NodeId): string => sanitize(state.nodeName(node));
  const leader = cohortLeader === undefined ? undefined : nameOf(cohortLeader);
  const voters = (is?.voters ?? []).map(nameOf).toSorted(byName);
  const deadVoters = context.machines.filter(
    ({ id, status }) => status === "dead" && is?.voters?.includes(id),
  );
  const on =
    volume === undefined
      ? replicas.flatMap((one) => (one.assessment === "broken" ? [] : one.nodeName))
      : (is?.copies ?? []).flatMap(availableCopies).map(({ nodeName }) => sanitize(nodeName));
  const traffic = state.rates?.traffic.get(name);
  const held = Map.groupBy(replicas, ({ node }) => node);
  return {
    name,
    key,
    label,
    application:
      state.applications[name] ??
      (is?.application === undefined ? undefined : { name: is.application, kind: "files" }),
    addOn: addOnOf({ view: is }),
    volume,
    is,
    isUnsure,
    health,
    needsAttention: needsAttention(health.severity),
    needs: need,
    runs: volume === undefined ? formatRuns(is) : "",
    sleep: isUnsure ? undefined : sleepStateOf(is?.replicas ?? []),
    job: is?.job === undefined ? undefined : jobRow(is.job, context.nowMs),
    status:
      blocked ??
      sanitize(
        formatStatus(
          is ?? { ...key, desired: 0, running: 0, replicas: [] },
          problems,
          context.nowMs,
          formatPlainSymptom,
        ),
      ),
    problems: blockers.concat(
      details(problems, (one) => formatPlainSymptom(one, own)).map(({ problem, what }) => ({
        ...(problem.kind === "reported" ? { id: problem.id } : {}),
        kind: problem.kind,
        needs: problem.needs,
        what: sanitize(what),
        next: sanitize(formatProblem(key, problem).next),
        helps: hintsOf(problem),
      })),
    ),
    images: volume === undefined ? (is?.images ?? []).map(sanitize) : [],
    ports: is === undefined ? [] : formatPublishedPorts(is, is.replicas).map(sanitize),
    names: [],
    traffic: traffic === undefined ? [] : formatTraffic(traffic),
    labels: Object.entries(is?.labels ?? {}).map((pair) => pair.map(sanitize).join("=")),
    on: [...new Set(on)].toSorted(byName),
    leader,
    voters,
    cohortText: formatCohort(
      leader,
      voters,
      is?.tolerates,
      deadVoters.map(({ id }) => nameOf(id)),
    ),
    dataText: is === undefined ? undefined : formatData(is, context.nowMs),
    backup: state.backups[name],
    replicas,
    cells: context.machines.map((machine) => cellOf(machine, held.get(machine.id) ?? [], is, cohortLeader)),
    ...usageOf(context.rates, state),
  };
}

function sharedVolumeOf(
  holder: DeploymentRow["key"],
  { deployments }: DashboardState,
): DeploymentRow["volume"] {
  const name = volumeOfHolderName(holder.name);
  if (name === undefined) return undefined;
  const users = [...deployments.values()].filter(
    ({ namespace, status, outline }) =>
      namespace === holder.namespace && status === "active" && outline.heldVolumes?.includes(name),
  );
  return { name: sanitize(name), users: users.map((user) => sanitize(user.name)).toSorted(byName) };
}

/** Returns the names of the volumes with data that a deployment mounts. */
export function mountedVolumes({ is, volume }: DeploymentRow): readonly string[] {
  return is === undefined || volume !== undefined
    ? []
    : [...is.outline.dataVolumes, ...(is.outline.heldVolumes ?? [])];
}

/** Omits changes in progress, unless the deployment has nothing else to show, as when it waits for a dependency. */
export function seriousProblemsOf({ problems }: DeploymentRow): readonly ProblemRow[] {
  const serious = problems.filter((one) => one.needs !== "time");
  return serious.length > 0 ? serious : problems;
}

/** Formats a count such as `3 deployments and 1 volume`. */
export function countRows(rows: readonly DeploymentRow[]): string {
  return countedWithVolumes(
    rows.map(({ volume }) => ({ isVolume: volume !== undefined })),
    "deployment",
  );
}

/**
 * Compares names in natural order, so `n2` sorts before `n10`. `Intl.Collator` is avoided, because its
 * collation tables would enlarge the executable.
 */
export function byName(a: string, b: string): number {
  const [first = "", second = ""] = [a, b].map((name) =>
    name.replace(/\d+/g, (digits) => digits.padStart(20, "0")),
  );
  return Number(first > second) - Number(first < second);
}

function formatCohort(
  leader: string | undefined,
  voters: readonly string[],
  tolerates: number | undefined,
  deadVoters: readonly string[],
): string {
  const leads = `${leader === undefined ? "no leader" : `leader ${leader}`}`;
  if (voters.length === 0) return leads;
  const who = `${leads}, ${voters.length === 1 ? "voter" : "voters"} ${voters.join(" ")}`;
  const dead =
    deadVoters.length === 0 ? "" : `${joined(deadVoters)} ${deadVoters.length === 1 ? "is" : "are"} dead`;
  if (leader === undefined || tolerates === undefined) return dead === "" ? who : `${who}; ${dead}`;
  const count = ["one", "two"][tolerates - 1] ?? tolerates;
  if (dead === "")
    return `${who}; ${tolerates > 0 ? `tolerates the loss of ${count} of them` : `changes pause if ${voters.length === 1 ? leader : "one of them"} is lost`}`;
  return `${who}; ${dead}, and ${tolerates > 0 ? `${count} more can be lost` : "one more loss pauses changes"}`;
}

function formatRuns(is: WatchedDeployment | undefined): string {
  if (is === undefined) return "?";
  return is.job !== undefined && is.desired === 0 ? "job" : `${is.running}/${is.desired}`;
}

function formatData(is: WatchedDeployment, nowMs: number): string | undefined {
  const copies = formatCopies(is, nowMs);
  if (copies.length > 0) return sanitize(`copies: ${copies.join("; ")}`);
  const { homes = [], replicas } = is;
  // Ignore slots without a replica. A slot keeps its data after a scale-down, but no running replica needs
  // that data.
  const used = homes.filter((home) => replicas.some(({ replica }) => replica === home.replica));
  const names = (used.length > 0 ? used : homes).map(({ nodeName }) => sanitize(nodeName));
  const [first, ...others] = [...new Set(names)].toSorted(byName);
  if (first === undefined) return undefined;
  return others.length === 0
    ? `its data is only on ${first}, so it cannot run without ${first}`
    : `its replicas keep their data on ${joined([first, ...others])}, so each replica is down while its node is down`;
}

const failures: ReadonlySet<DeploymentProblem["kind"]> = new Set(["cannot-start", "failed", "backoff"]);

function replicaRow(
  view: ReplicaView,
  of: Pick<ReplicaRow, "deployment" | "label">,
  problems: readonly DeploymentProblem[],
  { state, rates, nowMs }: RowContext,
): ReplicaRow {
  const { replica, promise, node, nodeName, ready, restarts } = view;
  // Also check the node's status, because a deployment without a leader cannot mark its replicas as lost.
  const isLost = view.phase === "broken" || state.nodes.get(nodeName)?.status === "dead";
  const isEnding = ["releasing", "stopping", "stopped", "completed"].includes(view.phase);
  const hasFailed = problems.some(
    (one) =>
      failures.has(one.kind) &&
      "replica" in one &&
      "nodeName" in one &&
      one.replica === replica &&
      one.nodeName === nodeName,
  );
  const own = rates.filter((one) => one.replica === replica && one.node === nodeName);
  const awake = (own[0]?.awake ?? [])
    .slice(0, 3)
    .map((one) => formatAwakeReason(withClientName(one, state.deployments.values())));
  return {
    ...of,
    replica,
    promise,
    node,
    nodeName: sanitize(nodeName),
    mark: isLost || hasFailed ? "fails" : ready ? readyMark(view) : isEnding ? "ends" : "starts",
    phase: isLost ? "lost" : phaseWithSleep(formatPhase(view, hasFailed), view),
    assessment: isLost ? "broken" : ready || isEnding ? "kept" : "late",
    // For a lost replica, `sinceMs` is not the time of the loss.
    age: isLost ? "" : formatPhaseAge(view, nowMs),
    restarts,
    message: sanitize(formatReason(view.message ?? "") || awake.join("; ")),
    vm: formatVmStarts(view.containers),
    containers: view.containers.map(({ name }) => sanitize(name)),
    ...usageOf(own, state),
  };
}

function readyMark({ sleep }: ReplicaView): ReplicaRow["mark"] {
  return sleep === "asleep" ? "sleeps" : sleep === "waking" ? "starts" : "runs";
}

/** Returns whether a shell can be opened in the replica. A shell wakes a sleeping replica. */
export function canOpenShell({ phase }: ReplicaRow): boolean {
  return ["running", "not ready", "asleep", "waking"].includes(phase);
}

function formatPhase({ phase, ready }: ReplicaView, hasFailed: boolean): string {
  if (phase === "completed" && hasFailed) return "failed";
  if (phase === "backoff") return "restarting";
  return phase === "running" && !ready ? "not ready" : sanitize(phase);
}

function cellOf(
  { id, name }: NodeView,
  replicas: readonly ReplicaRow[],
  is: WatchedDeployment | undefined,
  leader: NodeId | undefined,
): Cell {
  const votes = is?.voters?.includes(id) === true;
  const leads = leader === id;
  const hasAwaitedData =
    is?.obstacles?.some(
      (one) => (one.kind === "data-away" || one.kind === "data-refused") && one.nodeName === name,
    ) === true;
  const cell = { nodeName: sanitize(name), replicas, votes, leads, hasAwaitedData, words: "" };
  const copies = is?.copies?.flatMap((slot) => displayedCopies(slot).filter(({ node }) => node === id)) ?? [];
  // Fast path: nearly all cells of a large fleet are empty.
  if (replicas.length === 0 && !votes && !leads && !hasAwaitedData && copies.length === 0) return cell;
  const parts = [
    ...replicas.map(({ replica, phase }) => `replica ${replica} ${phase}`),
    ...(hasAwaitedData ? ["has the data"] : []),
    ...new Set(copies.map(({ state }) => `${sanitize(state)} copy`)),
    ...(leads ? ["leader"] : votes ? ["voter"] : []),
  ];
  const copy =
    (["current", "unknown"] as const).find((one) => copies.every(({ state }) => state === one)) ?? "outdated";
  return { ...cell, ...(copies.length === 0 ? {} : { copy }), words: parts.join(", ") };
}

function usageOf(rates: readonly ContainerRate[], { measured }: DashboardState): ResourceUsage {
  if (rates.length === 0) return { cpuMillis: undefined, memoryBytes: undefined };
  const isMeasured = rates.every(({ node }) => measured.has(node));
  return {
    cpuMillis: isMeasured ? rates.reduce((sum, one) => sum + one.cpuMillis, 0) : undefined,
    memoryBytes: knownMemoryBytes(...rates),
    ...(rates.every((one) => one.memoryLimitBytes > 0) && {
      memoryLimitBytes: rates.reduce((sum, one) => sum + one.memoryLimitBytes, 0),
    }),
  };
}
