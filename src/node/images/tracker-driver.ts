/** The driver of this node's tracker. The tracker stores nothing, so it runs outside the turns. */
import { Tracker, type Layer, type Source, type TrackerInput } from "../../core/tracker/machine.ts";
import type { NodeId } from "../../model/ids.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import type { Clock } from "../../ports/clock.ts";
import { methods } from "../../wire/rpc/methods.ts";
import type { Peers } from "../peers/peers.ts";

export interface TrackerPorts {
  readonly peers: Peers;
  readonly clock: Clock;
  /** Returns the live members whose IDs are nearest to the layer's digest, nearest first. */
  readonly nearest: (layer: Layer, count: number) => readonly NodeId[];
}

interface Response {
  readonly source?: Source;
  readonly nodes: readonly NodeId[];
}

const queriedMax = 256;
const rememberedLayersMax = 1_024;
const rememberedHoldersMax = 16;
const parallelQueries = 32;

export class TrackerDriver {
  readonly #ports: TrackerPorts;
  readonly #timeoutMs: number;
  readonly #tracker = new Tracker();
  readonly #pending = new Map<number, (response: Response) => void>();
  /** The last nodes that completed each layer. A query of a partial view alone would miss them. */
  readonly #holders = new Map<string, readonly NodeId[]>();
  #lastId = 0;
  #cancelTimer = (): void => {};
  #isClosed = false;

  constructor(ports: TrackerPorts, timeoutMs: number, isPartial: boolean) {
    this.#ports = ports;
    this.#timeoutMs = timeoutMs;
    ports.peers.handle(methods.layerSource, (node, { layer, ...request }) => {
      const { promise, resolve } = Promise.withResolvers<Response>();
      const id = (this.#lastId += 1);
      this.#pending.set(id, resolve);
      this.#step({ kind: "request", layer, node, id, request });
      return promise;
    });
    ports.peers.handle(methods.layerAnnounce, (node, { layer, copy }) => {
      if (isPartial && copy.bytes === layer.size) this.#remember(layer, node);
      this.#step({ kind: "announce", layer, node, copy });
      return {};
    });
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelTimer();
  }

  #remember({ digest }: Layer, node: NodeId): void {
    this.#holders.set(digest, [node, ...(this.#holders.get(digest) ?? [])].slice(0, rememberedHoldersMax));
    const [oldest = digest] = this.#holders.keys();
    if (this.#holders.size > rememberedLayersMax) this.#holders.delete(oldest);
  }

  #step(input: TrackerInput): void {
    if (this.#isClosed) return;
    const { clock } = this.#ports;
    for (const effect of this.#tracker.step(input, clock.now())) {
      if (effect.kind === "query-members") void this.#queryMembers(effect.layer);
      else {
        this.#pending.get(effect.id)?.({ nodes: effect.nodes, ...omitUndefined({ source: effect.source }) });
        this.#pending.delete(effect.id);
      }
    }
    this.#cancelTimer();
    const deadline = this.#tracker.deadline();
    if (deadline !== undefined) this.#cancelTimer = clock.at(deadline, () => this.#step({ kind: "timeout" }));
  }

  async #queryMembers(layer: Layer): Promise<void> {
    const { peers, nearest } = this.#ports;
    const queue = new Set([
      ...(this.#holders.get(layer.digest) ?? []),
      ...nearest(layer, queriedMax),
    ]).values();
    const work = async (): Promise<void> => {
      for (const node of queue) {
        const copy = await peers
          .call(node, methods.layerStatus, layer, this.#timeoutMs)
          .catch(() => undefined);
        if (copy !== undefined && (copy.bytes > 0 || copy.registry !== undefined))
          this.#step({ kind: "found", layer, node, copy });
      }
    };
    await Promise.all(Array.from({ length: parallelQueries }, work));
    this.#step({ kind: "query-done", layer });
  }
}
