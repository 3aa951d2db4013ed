/**
 * The view model of the fleet, from which the terminal and web dashboards draw the same rows and texts. All
 * texts are sanitized.
 */
import { formatMissingVoters } from "../../../format/store-status.ts";
import { formatAge } from "../../../format/duration.ts";
import { counted, joined } from "../../../format/counting.ts";
import type { NodeId } from "../../../model/ids.ts";
import { deploymentName, type Resources } from "../../../model/deployment/spec.ts";
import { sanitize } from "../../../model/sanitize.ts";
import type { NodeView } from "../../../model/views.ts";
import {
  byName,
  deploymentRow,
  type DeploymentRow,
  type ReplicaRow,
  type ResourceUsage,
  countRows,
} from "./deployment-row.ts";
import { ingressViewModel, withIngress, type IngressViewModel } from "./ingress-view-model.ts";
import type { DashboardState } from "./dashboard-state.ts";
import { formatRelays } from "../../../format/relays.ts";
import { formatNodeRuntimes } from "../../../format/runtimes.ts";
import { formatOutages } from "../../../format/outages.ts";
import { stopsWithout } from "../../../model/problems/critical-nodes.ts";
import { formatNodeStatus } from "../../../format/node-status.ts";
import { isPacketLoss, warningKey, type ResourceWarning } from "../../../model/usage/warnings.ts";
import { formatNodeWarning, type NodeWarningText } from "../../../format/resource-warnings.ts";
import { problemsOfWatched } from "../../../model/problems/diagnosis.ts";
import { rateDeployments, severities, type HealthInput } from "../../../model/problems/health.ts";
import { capitalized, healthViewModel, type HealthViewModel } from "./health.ts";
import { formatEndedBackups } from "../../../format/backup-advice.ts";
import { withAddOnsListed } from "./groups.ts";
import { shortList } from "../../../model/short-list.ts";

export interface FleetViewModel extends HealthViewModel {
  readonly isSynced: boolean;
  /** The name of the node that the dashboard is connected to. */
  readonly connectedNode: string | undefined;
  /** The current time on the connected node's clock. */
  readonly nowMs: number;
  /** A summary such as `Three of seven deployments need attention.` The dashboards show it after `serving`. */
  readonly headline: string;
  /** A summary such as `11 replicas run on 2 nodes`. */
  readonly runningText: string;
  /** A summary such as `n3 is not responding`. Empty while all nodes respond. */
  readonly unresponsiveText: string;
  /** Whether the headline names a store with too few voters. */
  readonly hasStoreProblem: boolean;
  /** The cause and the remedy for each backup add-on that was deleted. */
  readonly endedBackups: readonly ReturnType<typeof formatEndedBackups>[];
  /** The deployments that need attention, most severe first, and then the others. Ties are sorted by label, with volumes last. */
  readonly rows: readonly DeploymentRow[];
  /** The number of leading rows that need attention. */
  readonly attentionCount: number;
  /** The size of the fleet, of which `machines` may be a part. */
  readonly nodeCount: number;
  /** The nodes sorted by name, without those that have left. */
  readonly machines: readonly NodeRow[];
  /** The replicas of all deployments, with lost and not-ready replicas first. */
  readonly promises: readonly ReplicaRow[];
  /** The ingress. Undefined if neither the ingress nor a deployment with hosts is visible. */
  readonly entrance: IngressViewModel | undefined;
}

/** The view model of a node. `cpuMillis` and `memoryBytes` are the usage of the whole machine. */
export interface NodeRow extends ResourceUsage {
  readonly id: NodeId;
  readonly name: string;
  readonly is: NodeView;
  readonly isUnresponsive: boolean;
  /** As `muster nodes` shows it. */
  readonly status: string;
  /** A note such as `last seen 3m ago`, or empty. */
  readonly note: string;
  readonly zone: string;
  /** The runtimes, such as `runc,vm(kvm)`. Empty while unknown. */
  readonly runtimes: string;
  /** Such as `outbound-only via n1`. Empty for a node that accepts connections. */
  readonly relays: string;
  /** Such as `unreliable: 2 outages, rebooted 5m ago`. Empty for a node without recent outages. */
  readonly outages: string;
  /** Empty for a node that does not respond, because its last warnings may be outdated. */
  readonly warnings: readonly NodeWarningText[];
  readonly version: string;
  readonly labels: readonly string[];
  readonly capacity: Resources;
  readonly promised: Resources;
  /** Fractions from 0 to 1, for the usage bars. */
  readonly cpuShare: Share;
  readonly memoryShare: Share;
  /**
   * The number of replicas on the node that are not lost. `votes` and `leads` count the deployments of which
   * the node is a voter or the leader. All three count only deployments that the user can see.
   */
  readonly replicas: number;
  readonly votes: number;
  readonly leads: number;
  /** The deployments with copies that this node's loss would stop, such as `its loss stops db`, or empty. */
  readonly criticalText: string;
}

export interface Share {
  readonly used: number | undefined;
  readonly promised: number;
}

/**
 * Returns the view model. `localNowMs` is the time on the user's machine, whose clock may be wrong.
 * `localNowMs` is used only until the first heartbeat provides the node's time. `seesAll` means that
 * the watch covers all namespaces.
 */
export function viewModelOf(state: DashboardState, localNowMs: number, seesAll = false): FleetViewModel {
  const { isSynced, connectedNode } = state;
  const network = state.needsNetwork ? state.network : undefined;
  const nowMs = state.beatMs ?? localNowMs;
  const nodes = [...state.nodes.values()]
    .filter(({ status }) => status !== "left")
    .toSorted((a, b) => byName(a.name, b.name));
  const others = [...state.deployments.values()].filter(({ awaits }) => awaits !== undefined);
  const rates = Map.groupBy(state.rates?.containers ?? [], (one) => deploymentName(one));
  const inputs = [...new Set([...state.deployments.keys(), ...state.unsure])]
    .filter((name) => state.deployments.get(name)?.status !== "deleted")
    .map((name): HealthInput => {
      const view = state.deployments.get(name);
      const source = state.unsure.has(name) ? "member" : "steward";
      return {
        name,
        view,
        problems:
          view === undefined
            ? [{ kind: "no-member", needs: "attention", helps: [{ kind: "recover", deployment: name }] }]
            : problemsOfWatched(view, source, { nowMs, network, others }),
      };
    });
  const rated = rateDeployments(inputs, [...state.nodes.values()], seesAll ? () => isSynced : undefined);
  const plain = [...rated.values()].map((one) =>
    deploymentRow(one, { state, machines: nodes, nowMs, rates: rates.get(one.name) ?? [] }),
  );
  const ingress = ingressViewModel(state, nowMs);
  const rows = withAddOnsListed(withIngress(plain, ingress)).toSorted(
    (a, b) =>
      urgencyOf(b) - urgencyOf(a) ||
      Number(a.volume !== undefined) - Number(b.volume !== undefined) ||
      byName(a.label, b.label),
  );
  const machines = nodes.map((node, at) => nodeRow(node, at, rows, state, nowMs));
  const promises = rows.flatMap(({ replicas }) => replicas);
  const running = promises.filter(({ mark }) => mark === "runs");
  const asleep = promises.filter(({ mark }) => mark === "sleeps").length;
  const asleepText = asleep === 0 ? "" : `, and ${asleep} ${asleep === 1 ? "is" : "are"} asleep`;
  const nodeCount = state.fleetSize ?? machines.length;
  const hosts = new Set(running.map(({ node }) => node)).size;
  const away = machines.filter(({ isUnresponsive }) => isUnresponsive).map(({ name }) => name);
  const unresponsiveText =
    away.length === 0 ? "" : `${joined(away)} ${away.length === 1 ? "is" : "are"} not responding`;
  const ended = [...new Set(state.endedBackups.map(({ addOn }) => addOn.namespace))];
  const storeProblems = [
    formatMissingVoters(state.stores),
    ended.length === 0 ? undefined : `the backups of ${shortList(ended, 3)} have ended: see muster ps -A`,
  ].filter((problem) => problem !== undefined);
  const storeText = storeProblems.map((problem) => `${capitalized(sanitize(problem))}. `).join("");
  // A minority recovers its own leaders, so its rows are not marked as unsure.
  const isInMinority = away.length > 0 && 2 * away.length >= nodeCount;
  const staleText = isInMinority ? "This view may be stale. " : "";
  return {
    ...healthViewModel(isSynced ? rows : [], rated),
    isSynced,
    hasStoreProblem: storeProblems.length > 0,
    endedBackups: state.endedBackups.map(formatEndedBackups),
    connectedNode: connectedNode === undefined ? undefined : sanitize(connectedNode),
    nowMs,
    headline: isSynced
      ? staleText + storeText + headlineOf(rows, unresponsiveText)
      : "Connecting to the fleet…",
    runningText:
      running.length === 0
        ? `No replicas run on ${counted(nodeCount, "node")}${asleepText}`
        : `${counted(running.length, "replica")} ${running.length === 1 ? "runs" : "run"} on ${counted(hosts, "node")}${asleepText}`,
    unresponsiveText,
    rows,
    attentionCount: rows.filter(({ needsAttention }) => needsAttention).length,
    machines,
    nodeCount,
    promises: ["broken", "late", "kept"].flatMap((word) => promises.filter((one) => one.assessment === word)),
    entrance: ingress,
  };
}

/** Returns a node's warnings, without one that already has an entry as the cause of other problems. */
export function otherWarningsOf(
  { warnings, is }: NodeRow,
  causes: FleetViewModel["causes"],
): NodeRow["warnings"] {
  const isCause = causes.some(({ cause }) => cause.kind === "disk" && cause.name === is.name);
  const disks = warnings.filter((_, at) => is.warnings?.[at]?.kind === "space");
  // With several full disks, the cause does not say which of them it means.
  return warnings.filter((one) => !(isCause && disks.length === 1 && one === disks[0]));
}

/** Returns the warnings of `otherWarningsOf`. Nodes with the same warning share one entry. */
export function mergedWarningsOf({ machines, causes }: Pick<FleetViewModel, "machines" | "causes">) {
  const all = machines.flatMap((machine) =>
    otherWarningsOf(machine, causes).flatMap((text) => {
      const warning = machine.is.warnings?.[machine.warnings.indexOf(text)];
      return warning === undefined ? [] : { name: machine.name, warning, text };
    }),
  );
  const merged = [...Map.groupBy(all, ({ warning }) => warningKey(warning)).values()].flatMap((same) =>
    same.slice(0, 1).map(({ warning, text }) => ({
      names: same.map(({ name }) => name),
      text: same.length === 1 ? text : warningText("each of these machines", warning),
    })),
  );
  return [...Map.groupBy(merged, ({ names }) => names.join()).values()].map((same) => ({
    names: same[0]?.names ?? [],
    warnings: same.map(({ text }) => text),
  }));
}

function warningText(subject: string, warning: ResourceWarning): NodeWarningText {
  const { brief, what, next } = formatNodeWarning(subject, warning);
  return {
    brief: sanitize(brief),
    what: sanitize(what).replace(/^(the|each) /, capitalized),
    next: sanitize(next),
  };
}

function urgencyOf({ needsAttention, health }: DeploymentRow): number {
  return needsAttention ? severities.indexOf(health.severity) : 0;
}

const numerals = ["one", "two", "three", "four", "five", "six", "seven", "eight", "nine", "ten"];

function headlineOf(all: readonly DeploymentRow[], unresponsiveText: string): string {
  const troubled = all.filter(({ needsAttention }) => needsAttention);
  if (troubled.some(({ volume }) => volume !== undefined))
    return `${countRows(troubled)} ${troubled.length === 1 ? "needs" : "need"} attention.`;
  const rows = all.filter(({ volume }) => volume === undefined);
  const needing = rows.filter(({ needsAttention }) => needsAttention).length;
  const busy = rows.filter(({ needs }) => needs === "time").length;
  if (needing > 0) {
    const numeral = (count: number): string =>
      (rows.length > numerals.length ? undefined : numerals[count - 1]) ?? `${count}`;
    const who =
      rows.length === 1 ? "one deployment" : `${numeral(needing)} of ${numeral(rows.length)} deployments`;
    return `${capitalized(who)} ${needing === 1 ? "needs" : "need"} attention.`;
  }
  const changing = `${counted(busy, "deployment")} ${busy === 1 ? "is" : "are"} changing`;
  if (unresponsiveText !== "")
    return rows.length === 0
      ? `${unresponsiveText}.`
      : `${unresponsiveText}; ${busy > 0 ? changing : "all deployments are running"}.`;
  if (rows.length === 0) return "Nothing is deployed yet.";
  return busy > 0 ? `No deployment needs attention; ${changing}.` : "All deployments are healthy.";
}

/** `at` is the node's index in the cells of `rows`, or -1 for a node that the watch does not list. */
export function nodeRow(
  is: NodeView,
  at: number,
  rows: readonly DeploymentRow[],
  state: DashboardState,
  nowMs: number,
): NodeRow {
  const { id, name, status, capacity, free, heardMs } = is;
  const isUnresponsive = status !== "alive";
  const rate = status === "dead" ? undefined : state.rates?.nodes.find(({ node }) => node === name);
  const cpuMillis = state.measured.has(name) ? rate?.cpuMillis : undefined;
  const promised = {
    cpuMillis: Math.max(0, capacity.cpuMillis - free.cpuMillis),
    memoryBytes: Math.max(0, capacity.memoryBytes - free.memoryBytes),
  };
  const cells = rows.filter((row) => row.cells[at]?.words !== "").flatMap((row) => row.cells[at] ?? []);
  const dependent = rows.filter((row) => row.is !== undefined && stopsWithout(row.is).includes(name));
  return {
    id,
    name: sanitize(name),
    is,
    isUnresponsive,
    status: sanitize(formatNodeStatus(is)),
    note: status === "dead" && heardMs !== undefined ? `last seen ${formatAge(nowMs - heardMs)} ago` : "",
    runtimes: sanitize(formatNodeRuntimes(is)),
    outages: formatOutages(is, nowMs),
    // Packet loss often makes a node a suspect, and then explains why.
    warnings: (isUnresponsive && is.warnings?.some(isPacketLoss) !== true ? [] : (is.warnings ?? [])).map(
      (warning) => warningText(name, warning),
    ),
    relays: sanitize(formatRelays(is)),
    zone: sanitize(is.zone ?? ""),
    version: sanitize(is.version),
    labels: Object.entries(is.labels).map((pair) => pair.map(sanitize).join("=")),
    capacity,
    promised,
    cpuMillis,
    memoryBytes: rate?.memoryBytes,
    cpuShare: {
      used:
        rate === undefined || cpuMillis === undefined ? undefined : fraction(cpuMillis, rate.cpuCount * 1000),
      promised: fraction(promised.cpuMillis, capacity.cpuMillis),
    },
    memoryShare: {
      used: rate === undefined ? undefined : fraction(rate.memoryBytes, rate.memoryTotalBytes),
      promised: fraction(promised.memoryBytes, capacity.memoryBytes),
    },
    replicas: cells.flatMap(({ replicas }) => replicas).filter((one) => one.assessment !== "broken").length,
    votes: cells.filter(({ votes }) => votes).length,
    leads: cells.filter(({ leads }) => leads).length,
    criticalText:
      isUnresponsive || dependent.length === 0
        ? ""
        : `its loss stops ${joined(dependent.map(({ label }) => label))}`,
  };
}

function fraction(amount: number, total: number): number {
  return total > 0 ? Math.min(1, amount / total) : 0;
}
