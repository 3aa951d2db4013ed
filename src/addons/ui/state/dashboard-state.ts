/**
 * The dashboards' copy of the fleet's state, built from watch events without I/O or a clock. `viewModelOf`
 * turns the state into a view model.
 */
import type { EndedBackups, StoresLine } from "../../../model/storage/store.ts";
import type { IngressReading } from "../../../client/ingress/overview.ts";
import type { HistoryEvent } from "../../../model/cohort/event.ts";
import { shortId, type DeploymentName, type NodeId } from "../../../model/ids.ts";
import type { NetworkView } from "../../../model/network/network-views.ts";
import type { Incident } from "../../../format/timeline/incident.ts";
import { incidentsOf } from "../../../format/timeline/incidents.ts";
import { ratesBetween, type Rates } from "../../../model/usage/usage-rates.ts";
import type { UsageView } from "../../../model/usage/usage.ts";
import type { NodeView } from "../../../model/views.ts";
import type {
  DeploymentLine,
  EventLine,
  NodeLine,
  WatchedDeployment,
  WatchLine,
} from "../../../model/watch/stream.ts";
import { keepNewest } from "../../../model/keep-newest.ts";
import type { BackupSummary } from "../../../format/backup-summary.ts";
import { formerNamesMax } from "../../../client/streams/node-events.ts";

/**
 * An event with the network status, which the watch does not include. While `needsNetwork` is true, a
 * dashboard polls the status every `networkEveryMs` and passes this event to `apply`.
 */
export interface NetworkLine {
  readonly network: NetworkView | undefined;
}

export const networkEveryMs = 15_000;

/**
 * An event with the ingress controllers' status, which the dashboards poll because the watch does not include
 * it. Null clears the previous status.
 */
export interface IngressLine {
  readonly entrance: IngressReading | null;
}

/** A group of deployments. `files` stands for a Compose project, or for manifests with an `application`. */
export interface Application {
  readonly name: string;
  readonly kind: "files" | "helm" | "gitops";
}

export type Applications = Readonly<Record<DeploymentName, Application>>;

/** An event with the application of each deployment that has one. The watch does not include applications. */
export interface ApplicationsLine {
  readonly applications: Applications;
}

/** An event with the backups of each deployment that has data, in the namespaces with a backup add-on. */
export interface BackupsLine {
  readonly backups: Readonly<Record<DeploymentName, BackupSummary>>;
}

/** Maximum number of events to keep per deployment. Also a suitable `tail` for the watch. */
export const eventsKeptMax = 500;

interface History {
  readonly events: HistoryEvent[];
  hasGap: boolean;
  timeline: readonly Incident[] | undefined;
}

export class DashboardState {
  /** Defined if `nodes` has only some of the nodes. */
  fleetSize: number | undefined;
  applications: Applications = {};
  backups: BackupsLine["backups"] = {};
  stores: StoresLine["stores"] = [];
  endedBackups: readonly EndedBackups[] = [];
  readonly #deployments = new Map<DeploymentName, WatchedDeployment>();
  readonly #nodes = new Map<string, NodeView>();
  readonly #names = new Map<NodeId, string>();
  readonly #histories = new Map<DeploymentName, History>();
  #unsure: ReadonlySet<DeploymentName> = new Set();
  #isSynced = false;
  #connectedNode: string | undefined;
  #beatMs: number | undefined;
  #usage: UsageView | undefined;
  #rates: Rates | undefined;
  #measured: ReadonlySet<string> = new Set();
  #network: NetworkView | undefined;
  #ingress: IngressReading | undefined;

  /**
   * Applies an event, ignoring unknown kinds. The state stays valid across a reconnect if the new watch
   * resumes from the last received events, through the request's `have` field.
   */
  apply(line: WatchLine | NetworkLine | IngressLine | ApplicationsLine | StoresLine | BackupsLine): void {
    if ("deployment" in line) this.#applyDeployment(line);
    else if ("node" in line) this.#applyNode(line);
    else if ("event" in line) this.#applyEvent(line);
    else if ("usage" in line) this.#applyUsage(line.usage);
    else if ("beat" in line) this.#beatMs = line.beat;
    else if ("network" in line) this.#network = line.network;
    else if ("entrance" in line) this.#ingress = line.entrance ?? undefined;
    else if ("applications" in line) this.applications = line.applications;
    else if ("backups" in line) this.backups = line.backups;
    else if ("stores" in line) [this.stores, this.endedBackups] = [line.stores, line.endedBackups ?? []];
    else if ("synced" in line) [this.#isSynced, this.#unsure] = [true, new Set(line.unsure)];
  }

  get deployments(): ReadonlyMap<DeploymentName, WatchedDeployment> {
    return this.#deployments;
  }

  /** The nodes by name. */
  get nodes(): ReadonlyMap<string, NodeView> {
    return this.#nodes;
  }

  /**
   * The deployments whose state may be stale, because their leader has not confirmed that state. Some may
   * have no entry in `deployments`.
   */
  get unsure(): ReadonlySet<DeploymentName> {
    return this.#unsure;
  }

  /** Whether the initial sync is complete. */
  get isSynced(): boolean {
    return this.#isSynced;
  }

  /** The name of the node that sent the latest events. */
  get connectedNode(): string | undefined {
    return this.#connectedNode;
  }

  /** The connected node's clock at its last heartbeat. */
  get beatMs(): number | undefined {
    return this.#beatMs;
  }

  get rates(): Rates | undefined {
    return this.#rates;
  }

  /**
   * The names of the nodes with two consecutive usage readings. Only these nodes have a CPU usage in `rates`.
   */
  get measured(): ReadonlySet<string> {
    return this.#measured;
  }

  /**
   * Whether the network status could reveal a problem. The status is polled only while this is true, because
   * each poll queries every node.
   */
  get needsNetwork(): boolean {
    if (this.fleetSize !== undefined) return false;
    const ports = [...this.#deployments.values()].flatMap((one) => one.ports);
    return (
      ports.some(({ published }) => published !== undefined) ||
      [...this.#nodes.values()].some(({ hasFirewall }) => hasFirewall)
    );
  }

  get network(): NetworkView | undefined {
    return this.#network;
  }

  get entrance(): IngressReading | undefined {
    return this.#ingress;
  }

  /** Returns a node's name, even if the node has since been removed. */
  readonly nodeName = (node: NodeId): string => this.#names.get(node) ?? shortId(node);

  /** Returns a deployment's timeline, newest first. The same array is returned until the history changes. */
  timeline(deployment: DeploymentName): readonly Incident[] {
    const history = this.#histories.get(deployment);
    if (history === undefined) return [];
    return (history.timeline ??= incidentsOf(history.events, this.nodeName).toReversed());
  }

  /** Returns whether the timeline lacks events that were missed during a disconnect. */
  hasGap(deployment: DeploymentName): boolean {
    return this.#histories.get(deployment)?.hasGap === true;
  }

  #applyDeployment(line: DeploymentLine): void {
    if ("is" in line) this.#deployments.set(line.deployment, line.is);
    else if ("gone" in line) this.#deployments.delete(line.deployment);
  }

  #applyNode(line: NodeLine): void {
    this.fleetSize = line.fleetSize;
    if ("gone" in line) this.#nodes.delete(line.node);
    if (!("is" in line)) return;
    const { id, name, self } = line.is;
    this.#nodes.set(line.node, line.is);
    if (self) this.#connectedNode = name;
    if (this.#names.get(id) === name) return;
    this.#names.set(id, name);
    keepNewest(this.#names, formerNamesMax, (node) => this.#nodes.get(this.nodeName(node))?.id === node);
    for (const history of this.#histories.values()) history.timeline = undefined;
  }

  #applyEvent(line: EventLine): void {
    if ("gone" in line) return void this.#histories.delete(line.event);
    const history = this.#histories.get(line.event) ?? { events: [], hasGap: false, timeline: undefined };
    this.#histories.set(line.event, history);
    if ("missed" in line) history.hasGap = true;
    if (!("is" in line)) return;
    if (history.events.push(line.is) > eventsKeptMax) history.events.shift();
    history.timeline = undefined;
  }

  #applyUsage(usage: UsageView): void {
    const before = this.#usage ?? { nodes: [], unreachable: [] };
    const readAt = new Map(before.nodes.map(({ node, atMs }) => [node, atMs]));
    const measured = usage.nodes.filter(({ node, atMs }) => atMs > (readAt.get(node) ?? Infinity));
    this.#measured = new Set(measured.map(({ nodeName }) => nodeName));
    this.#rates = ratesBetween(before, usage);
    this.#usage = usage;
  }
}
