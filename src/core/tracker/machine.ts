/**
 * The tracker, which tells each node that pulls a layer where to get the next piece. Every node downloads in
 * order, so one number describes its copy. All state expires, and is rebuilt by querying the members. See
 * docs/internals/protocols/layer-sharing.md.
 */
import type { NodeId } from "../../model/ids.ts";
import type { Instant, Machine } from "../machine.ts";

export const pieceBytes = 4 * 1024 * 1024;
/** The longest time for which the tracker delays a response. */
export const longPollMs = 1_000;
/** Concurrent pieces per holder and layer. Each further receiver would slow down the whole tree below. */
const uploadsMax = 2;
const partialTtlMs = 3_000;
const completeTtlMs = 60_000;
/** The tracker sends a node to the registry only this soon after it has queried the members. */
const queryTtlMs = 1_000;

/** The size is part of a layer's identity, so that a manifest with a wrong size disturbs no other pull. */
export interface Layer {
  readonly digest: string;
  readonly size: number;
}

export interface Copy {
  /** The length of the prefix that the node has. */
  readonly bytes: number;
  /** Set while the node receives the layer from this registry. */
  readonly registry?: string;
}

export interface PieceRequest {
  readonly offset: number;
  /** The registry that the node would use. A node never waits for a download from another registry. */
  readonly registry: string;
  /** Holders that have failed, and come last. */
  readonly failed: readonly NodeId[];
  /** Holders to ignore. */
  readonly excluded: readonly NodeId[];
}

export type Source =
  | { readonly kind: "registry" }
  /** With `wait`, `node` is busy or does not have the piece yet. */
  | { readonly kind: "peer" | "wait"; readonly node: NodeId };

export type TrackerInput =
  | {
      readonly kind: "request";
      readonly layer: Layer;
      readonly node: NodeId;
      readonly id: number;
      readonly request: PieceRequest;
    }
  /** `found` is a response to a query, and may be older than the node's own announcement. */
  | { readonly kind: "announce" | "found"; readonly layer: Layer; readonly node: NodeId; readonly copy: Copy }
  | { readonly kind: "query-done"; readonly layer: Layer }
  | { readonly kind: "timeout" };

export type TrackerEffect =
  /** `source` is undefined while the members are being queried. `nodes` have or download the layer. */
  | {
      readonly kind: "respond";
      readonly id: number;
      readonly source: Source | undefined;
      readonly nodes: readonly NodeId[];
    }
  | { readonly kind: "query-members"; readonly layer: Layer };

interface Entry extends Copy {
  readonly node: NodeId;
  readonly expiresAt: Instant;
  /** The holder from which the node is reading a piece. */
  readonly from?: NodeId;
}

interface Pending extends PieceRequest {
  readonly id: number;
  readonly node: NodeId;
  readonly dueAt: Instant;
}

interface Swarm {
  readonly layer: Layer;
  readonly entries: Map<NodeId, Entry>;
  readonly pending: Set<Pending>;
  isQuerying: boolean;
  queriedAt: Instant;
}

/** Returns the end of the piece that contains `offset`. */
export function pieceEnd(offset: number, size: number): number {
  return Math.min(size, (Math.floor(offset / pieceBytes) + 1) * pieceBytes);
}

export class Tracker implements Machine<TrackerInput, TrackerEffect> {
  readonly #swarms = new Map<string, Swarm>();

  step(input: TrackerInput, now: Instant): readonly TrackerEffect[] {
    if (input.kind === "timeout")
      return [...this.#swarms.values()].flatMap((swarm) => this.#advance(swarm, now));
    const swarm = this.#swarmOf(input.layer);
    if (input.kind === "query-done") {
      swarm.isQuerying = false;
      swarm.queriedAt = now;
    } else if (input.kind === "request") {
      const { id, node, request } = input;
      record(swarm, { node, bytes: request.offset }, now);
      swarm.pending.add({ ...request, id, node, dueAt: now + longPollMs });
    } else if (input.kind === "announce" || !swarm.entries.has(input.node)) {
      record(swarm, { ...input.copy, node: input.node }, now);
    }
    return this.#advance(swarm, now);
  }

  deadline(): Instant | undefined {
    let next = Infinity;
    for (const { entries, pending, isQuerying } of this.#swarms.values()) {
      if (!isQuerying) for (const { expiresAt } of entries.values()) next = Math.min(next, expiresAt);
      for (const { dueAt } of pending) next = Math.min(next, dueAt);
    }
    return next === Infinity ? undefined : next;
  }

  #swarmOf(layer: Layer): Swarm {
    const swarm = this.#swarms.get(keyOf(layer)) ?? {
      layer,
      entries: new Map(),
      pending: new Set(),
      isQuerying: false,
      queriedAt: -Infinity,
    };
    this.#swarms.set(keyOf(layer), swarm);
    return swarm;
  }

  #advance(swarm: Swarm, now: Instant): readonly TrackerEffect[] {
    const { layer, entries, pending } = swarm;
    const effects: TrackerEffect[] = [];
    if (!swarm.isQuerying) expire(swarm, now);
    // The longest copy goes first, so that the nodes form a pipeline instead of all waiting for one piece.
    for (const request of [...pending].toSorted((a, b) => b.offset - a.offset)) {
      const { id, node, offset: bytes, registry } = request;
      let source = holderFor(swarm, request);
      if (source === undefined && !swarm.isQuerying) {
        if (now - swarm.queriedAt <= queryTtlMs) source = { kind: "registry" };
        else {
          swarm.isQuerying = true;
          effects.push({ kind: "query-members", layer });
        }
      }
      if (source?.kind === "registry") record(swarm, { node, bytes, registry }, now);
      else if (source?.kind === "peer") record(swarm, { node, bytes, from: source.node }, now);
      else if (now < request.dueAt) continue;
      pending.delete(request);
      effects.push({ kind: "respond", id, source, nodes: [...entries.keys()] });
    }
    if (entries.size === 0 && pending.size === 0 && !swarm.isQuerying) this.#swarms.delete(keyOf(layer));
    return effects;
  }
}

function keyOf({ digest, size }: Layer): string {
  return `${digest} ${size}`;
}

function record(swarm: Swarm, entry: Omit<Entry, "expiresAt">, now: Instant): void {
  const isComplete = entry.bytes >= swarm.layer.size;
  swarm.entries.set(entry.node, { ...entry, expiresAt: now + (isComplete ? completeTtlMs : partialTtlMs) });
}

function expire(swarm: Swarm, now: Instant): void {
  for (const { node, expiresAt, registry } of swarm.entries.values()) {
    if (expiresAt > now) continue;
    swarm.entries.delete(node);
    // The node may still be downloading, and announcing to another tracker.
    if (registry !== undefined) swarm.queriedAt = -Infinity;
  }
}

/** Returns the node that has the piece or will have it, if any. */
function holderFor({ layer, entries }: Swarm, request: Pending): Source | undefined {
  const all = [...entries.values()];
  const excluded = new Set([request.node, ...request.excluded]);
  const others = all.filter(({ node }) => !excluded.has(node));
  const receivers = Map.groupBy(all, ({ from }) => from);
  const uploads = ({ node }: Entry): number => receivers.get(node)?.length ?? 0;
  const hasFailed = ({ node }: Entry): number => Number(request.failed.includes(node));
  const end = pieceEnd(request.offset, layer.size);
  // On a tie the shortest copy wins, which leaves the longer copies to the nodes that need them.
  const [best] = others
    .filter(({ bytes }) => bytes >= end)
    .toSorted((a, b) => hasFailed(a) - hasFailed(b) || uploads(a) - uploads(b) || a.bytes - b.bytes);
  if (best !== undefined) return { kind: uploads(best) < uploadsMax ? "peer" : "wait", node: best.node };
  const downloading = others.find(({ registry }) => registry === request.registry);
  return downloading === undefined ? undefined : { kind: "wait", node: downloading.node };
}
