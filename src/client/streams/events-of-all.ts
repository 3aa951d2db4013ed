/** What happens in all deployments of a namespace, or of all, and to the machines: one list, from one stream. */
import type { HistoryEvent } from "../../model/event.ts";
import { shortId, type DeploymentName, type NodeId } from "../../model/ids.ts";
import { byTime, historyOf } from "./events-one-by-one.ts";
import type { MusterClient } from "../muster-client.ts";
import { NodeNews, type NodeEvent } from "./node-news.ts";
import type { Resuming } from "./resumed.ts";
import { watchFleet } from "../watch-fleet.ts";

export interface AllEventsQuery extends Resuming {
  /** Undefined: of every one. */
  readonly namespace: string | undefined;
  readonly follow: boolean;
}

export type Happening =
  | { readonly kind: "event"; readonly event: HistoryEvent }
  | { readonly kind: "node"; readonly event: NodeEvent }
  /** Lines of its history are lost: the reader was away for longer than the cohort keeps them. */
  | { readonly kind: "missed"; readonly deployment: DeploymentName }
  /** No steward speaks for these at the start. Their histories come when one does. */
  | { readonly kind: "unsure"; readonly deployments: readonly DeploymentName[] };

export class EventsOfAll {
  readonly #client: MusterClient;
  readonly #nodes = new NodeNews();
  /** How far the answering node's clock is ahead of this one: `heardMs` and the histories are by the fleet's clocks. */
  #aheadMs = 0;

  constructor(client: MusterClient) {
    this.#client = client;
  }

  /** Knows the nodes that have joined since the start, too. */
  readonly nodeName = (node: NodeId): string => this.#nodes.nameOf(node) ?? shortId(node);

  /** First what there is, by time, and the machines that are dead; then, when following, what comes. */
  async *read({ namespace, follow, ...resuming }: AllEventsQuery): AsyncGenerator<Happening> {
    const request = { kinds: ["event", "node"], ...(namespace === undefined ? {} : { namespace }) } as const;
    let past: Happening[] | undefined = [];
    for await (const line of watchFleet(this.#client, request, resuming)) {
      const told: Happening[] = [];
      if ("beat" in line) this.#aheadMs = line.beat - Date.now();
      if ("missed" in line) told.push({ kind: "missed", deployment: line.event });
      if ("event" in line && "is" in line) told.push({ kind: "event", event: line.is });
      if ("node" in line) {
        const when = { nowMs: Date.now() + this.#aheadMs, isFirst: past !== undefined };
        for (const event of this.#nodes.hear(line, when)) told.push({ kind: "node", event });
      }
      if (past === undefined) yield* told;
      else if (!("synced" in line)) past.push(...told);
      else if (follow) {
        yield* inOrder(past, []);
        if (line.unsure.length > 0) yield { kind: "unsure", deployments: line.unsure };
        past = undefined;
      } else return yield* inOrder(past, await this.#ofMembers(line.unsure, resuming.signal));
    }
  }

  /** Without a steward any member still has a history. */
  #ofMembers(unsure: readonly DeploymentName[], signal: AbortSignal): Promise<(readonly HistoryEvent[])[]> {
    return Promise.all(
      unsure.map((deployment) => {
        const [namespace = "", name = ""] = deployment.split("/");
        return historyOf(this.#client, { namespace, name }, signal);
      }),
    );
  }
}

/** Each of `whole` takes the place of what the stream has told of that deployment. */
function inOrder(
  past: readonly Happening[],
  whole: readonly (readonly HistoryEvent[])[],
): readonly Happening[] {
  const events = past.flatMap((one) => (one.kind === "event" ? one.event : []));
  const histories = new Map<DeploymentName, readonly HistoryEvent[]>(
    Map.groupBy(events, (one) => one.deployment),
  );
  for (const history of whole) if (history[0] !== undefined) histories.set(history[0].deployment, history);
  return [
    ...byTime([...histories.values()]).map((event) => ({ kind: "event", event }) as const),
    ...past.filter(({ kind }) => kind !== "event"),
  ];
}
