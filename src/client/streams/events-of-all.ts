/**
 * Reads node events and the events of all deployments, in one namespace or in all, from a single watch
 * stream.
 */
import type { HistoryEvent } from "../../model/cohort/event.ts";
import { shortId, type DeploymentName, type NodeId } from "../../model/ids.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { byTime, historyOf } from "./events-one-by-one.ts";
import type { MusterClient } from "../muster-client.ts";
import { NodeEventTracker, type NodeEvent } from "./node-events.ts";
import { watchFleet } from "./watch-fleet.ts";
import type { Resuming } from "../connection/failover.ts";

export interface AllEventsQuery extends Resuming {
  /** If undefined, all namespaces are read. */
  readonly namespace: string | undefined;
  readonly follow: boolean;
}

export type FleetEvent =
  | { readonly kind: "event"; readonly event: HistoryEvent }
  | { readonly kind: "node"; readonly event: NodeEvent }
  /** Events were lost, because the reader was disconnected for longer than the cohort retains them. */
  | { readonly kind: "missed"; readonly deployment: DeploymentName }
  /**
   * Deployments that had no reachable leader when the stream started. Their histories follow once a leader
   * responds.
   */
  | { readonly kind: "unsure"; readonly deployments: readonly DeploymentName[] };

export class EventsOfAll {
  readonly #client: MusterClient;
  readonly #nodes = new NodeEventTracker();
  /**
   * Offset of the connected node's clock from the client's clock. Needed because `heardMs` and event times
   * come from the nodes' clocks.
   */
  #aheadMs = 0;

  constructor(client: MusterClient) {
    this.#client = client;
  }

  /** Returns a node's name, also for nodes that joined after the stream started. */
  readonly nodeName = (node: NodeId): string => this.#nodes.nameOf(node) ?? shortId(node);

  /**
   * Yields past events in time order, then an event for each dead node, and with `follow` new events as they
   * occur.
   */
  async *read({ namespace, follow, ...resuming }: AllEventsQuery): AsyncGenerator<FleetEvent> {
    const request = { kinds: ["event", "node"], ...omitUndefined({ namespace }) } as const;
    let past: FleetEvent[] | undefined = [];
    for await (const line of watchFleet(this.#client, request, resuming)) {
      const fleetEvents: FleetEvent[] = [];
      if ("beat" in line) this.#aheadMs = line.beat - Date.now();
      if ("missed" in line) fleetEvents.push({ kind: "missed", deployment: line.event });
      if ("event" in line && "is" in line) fleetEvents.push({ kind: "event", event: line.is });
      if ("node" in line) {
        const when = { nowMs: Date.now() + this.#aheadMs, isFirst: past !== undefined };
        for (const event of this.#nodes.observe(line, when)) fleetEvents.push({ kind: "node", event });
      }
      if (past === undefined) yield* fleetEvents;
      else if (!("synced" in line)) past.push(...fleetEvents);
      else if (follow) {
        yield* inOrder(past, []);
        if (line.unsure.length > 0) yield { kind: "unsure", deployments: line.unsure };
        past = undefined;
      } else return yield* inOrder(past, await this.#ofMembers(line.unsure, resuming.signal));
    }
  }

  /** Fetches the histories of deployments that have no leader. Any cohort member can serve a history. */
  #ofMembers(unsure: readonly DeploymentName[], signal: AbortSignal): Promise<(readonly HistoryEvent[])[]> {
    return Promise.all(
      unsure.map((deployment) => {
        const [namespace = "", name = ""] = deployment.split("/");
        return historyOf(this.#client, { namespace, name }, signal);
      }),
    );
  }
}

/** Sorts the past events. Each history in `fullHistories` replaces the streamed events of its deployment. */
function inOrder(
  past: readonly FleetEvent[],
  fullHistories: readonly (readonly HistoryEvent[])[],
): readonly FleetEvent[] {
  const events = past.flatMap((one) => (one.kind === "event" ? one.event : []));
  const histories = new Map<DeploymentName, readonly HistoryEvent[]>(
    Map.groupBy(events, (one) => one.deployment),
  );
  for (const history of fullHistories)
    if (history[0] !== undefined) histories.set(history[0].deployment, history);
  return [
    ...byTime([...histories.values()]).map((event) => ({ kind: "event", event }) as const),
    ...past.filter(({ kind }) => kind !== "event"),
  ];
}
