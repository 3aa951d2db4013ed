/** What a reader knows of a fleet: the lines of a watch, reduced. No I/O and no clock; `sightOf` makes it fit to be drawn. */
import type { EntranceReading } from "../../../client/entrance/overview.ts";
import type { HistoryEvent } from "../../../model/event.ts";
import { shortId, type DeploymentName, type NodeId } from "../../../model/ids.ts";
import type { NetworkView } from "../../../model/network/network-views.ts";
import type { Episode } from "../../../format/story/episode.ts";
import { episodesOf } from "../../../format/story/episodes.ts";
import { ratesBetween, type Rates } from "../../../model/usage/usage-rates.ts";
import type { UsageView } from "../../../model/usage/usage.ts";
import type { NodeView } from "../../../model/views.ts";
import type {
  DeploymentLine,
  EventLine,
  NodeLine,
  WatchedDeployment,
  WatchLine,
} from "../../../model/watch.ts";

/** The watch does not tell of the network. While `needsNetwork`, a view asks for the fleet's every `networkEveryMs`, and hands it in. */
export interface NetworkLine {
  readonly network: NetworkView | undefined;
}

export const networkEveryMs = 15_000;

/** Nor does it tell what the feeders of the entrance know. Null takes the last reading back. */
export interface EntranceLine {
  readonly entrance: EntranceReading | null;
}

/** Of each deployment; a good `tail` for the watch, too. */
export const eventsKeptMax = 500;

interface History {
  readonly events: HistoryEvent[];
  hasGap: boolean;
  story: readonly Episode[] | undefined;
}

export class Picture {
  readonly #deployments = new Map<DeploymentName, WatchedDeployment>();
  readonly #nodes = new Map<string, NodeView>();
  readonly #names = new Map<NodeId, string>();
  readonly #histories = new Map<DeploymentName, History>();
  #unsure: ReadonlySet<DeploymentName> = new Set();
  #isSynced = false;
  #answering: string | undefined;
  #beatMs: number | undefined;
  #usage: UsageView | undefined;
  #rates: Rates | undefined;
  #measured: ReadonlySet<string> = new Set();
  #network: NetworkView | undefined;
  #entrance: EntranceReading | undefined;

  /** Lines of one stream after those of another are fine, if the reader has resumed by `have`. Unknown lines are passed over. */
  take(line: WatchLine | NetworkLine | EntranceLine): void {
    if ("deployment" in line) this.#takeDeployment(line);
    else if ("node" in line) this.#takeNode(line);
    else if ("event" in line) this.#takeEvent(line);
    else if ("usage" in line) this.#takeUsage(line.usage);
    else if ("beat" in line) this.#beatMs = line.beat;
    else if ("network" in line) this.#network = line.network;
    else if ("entrance" in line) this.#entrance = line.entrance ?? undefined;
    else if ("synced" in line) [this.#isSynced, this.#unsure] = [true, new Set(line.unsure)];
  }

  get deployments(): ReadonlyMap<DeploymentName, WatchedDeployment> {
    return this.#deployments;
  }

  /** By name. */
  get nodes(): ReadonlyMap<string, NodeView> {
    return this.#nodes;
  }

  /** No steward speaks for these; some may have no state. */
  get unsure(): ReadonlySet<DeploymentName> {
    return this.#unsure;
  }

  /** Everything has been told once. */
  get isSynced(): boolean {
    return this.#isSynced;
  }

  /** The name of the machine whose lines came last. */
  get answering(): string | undefined {
    return this.#answering;
  }

  /** That machine's clock at its last beat. */
  get beatMs(): number | undefined {
    return this.#beatMs;
  }

  get rates(): Rates | undefined {
    return this.#rates;
  }

  /** Names of the machines with two readings in a row: of the others, `rates` does not know the processor time. */
  get measured(): ReadonlySet<string> {
    return this.#measured;
  }

  /** Every machine is asked for the network, so it is asked for only while its answer can show a trouble. */
  get needsNetwork(): boolean {
    const ports = [...this.#deployments.values()].flatMap((one) => one.ports);
    return (
      ports.some(({ published }) => published !== undefined) ||
      [...this.#nodes.values()].some(({ hasFirewall }) => hasFirewall)
    );
  }

  get network(): NetworkView | undefined {
    return this.#network;
  }

  get entrance(): EntranceReading | undefined {
    return this.#entrance;
  }

  /** Also of a machine that is gone since. */
  readonly nodeName = (node: NodeId): string => this.#names.get(node) ?? shortId(node);

  /** Newest first; the same array until something happens. */
  story(deployment: DeploymentName): readonly Episode[] {
    const history = this.#histories.get(deployment);
    if (history === undefined) return [];
    return (history.story ??= episodesOf(history.events, this.nodeName).toReversed());
  }

  /** Events were lost while the reader was away, so the story lacks them. */
  hasGap(deployment: DeploymentName): boolean {
    return this.#histories.get(deployment)?.hasGap === true;
  }

  #takeDeployment(line: DeploymentLine): void {
    if ("is" in line) this.#deployments.set(line.deployment, line.is);
    else if ("gone" in line) this.#deployments.delete(line.deployment);
  }

  #takeNode(line: NodeLine): void {
    if ("gone" in line) this.#nodes.delete(line.node);
    if (!("is" in line)) return;
    const { id, name, self } = line.is;
    this.#nodes.set(line.node, line.is);
    if (self) this.#answering = name;
    if (this.#names.get(id) === name) return;
    this.#names.set(id, name);
    for (const history of this.#histories.values()) history.story = undefined;
  }

  #takeEvent(line: EventLine): void {
    if ("gone" in line) return void this.#histories.delete(line.event);
    const history = this.#histories.get(line.event) ?? { events: [], hasGap: false, story: undefined };
    this.#histories.set(line.event, history);
    if ("missed" in line) history.hasGap = true;
    if (!("is" in line)) return;
    if (history.events.push(line.is) > eventsKeptMax) history.events.shift();
    history.story = undefined;
  }

  #takeUsage(usage: UsageView): void {
    const before = this.#usage ?? { nodes: [], unreachable: [] };
    const readAt = new Map(before.nodes.map(({ node, atMs }) => [node, atMs]));
    const measured = usage.nodes.filter(({ node, atMs }) => atMs > (readAt.get(node) ?? Infinity));
    this.#measured = new Set(measured.map(({ nodeName }) => nodeName));
    this.#rates = ratesBetween(before, usage);
    this.#usage = usage;
  }
}
