/**
 * The queue of membership updates to gossip, like memberlist's TransmitLimitedQueue. Each update is sent a
 * limited number of times, least transmitted first. A newer update about a fleet member replaces the older
 * update.
 *
 * Suspicions, deaths and refutations take priority over ordinary alive updates. Alive updates carry a node's
 * free capacity, which changes constantly in a large fleet, so without priorities they would delay the urgent
 * updates.
 */
import type { NodeId } from "../../model/ids.ts";
import type { Update } from "./protocol.ts";

/**
 * When the queue is full, the most transmitted update of the lowest priority is dropped. That update has
 * spread furthest, and push/pull repairs any gaps.
 */
const QUEUE_MAX = 1024;
/**
 * With many labels, relays or placement hints, a record can outgrow a datagram. Such a record
 * counts as this size, so that it is still gossiped. The driver sends an oversized message over TCP.
 */
const LARGE_RECORD_BYTES_MAX = 800;

interface Entry {
  readonly id: NodeId;
  readonly update: Update;
  readonly bytes: number;
  /** Insertion order. Among updates with equal transmit counts, the newest goes first. */
  readonly order: number;
  readonly isUrgent: boolean;
  readonly transmitsMax: number;
  transmits: number;
}

/** Returns the member that an update is about. */
export function subjectOf(update: Update): NodeId {
  return update.kind === "alive" ? update.record.id : update.id;
}

/** Returns an upper estimate of the encoded size. JSON is never shorter than the binary wire format. */
export function updateBytes(update: Update): number {
  const bytes = JSON.stringify(update).length;
  const meta = update.kind === "alive" ? update.record.meta : undefined;
  const mayOutgrow =
    (meta?.relays ??
      meta?.otherAddresses ??
      meta?.disk ??
      meta?.outages ??
      meta?.warnings ??
      meta?.shutdown ??
      meta?.keepsCopies ??
      meta?.isRestarting) !== undefined;
  return mayOutgrow ? Math.min(bytes, LARGE_RECORD_BYTES_MAX) : bytes;
}

export class BroadcastQueue {
  readonly #entries = new Map<NodeId, Entry>();
  readonly #accepts: (update: Update) => boolean;
  #order = 0;

  constructor(accepts: (update: Update) => boolean = () => true) {
    this.#accepts = accepts;
  }

  get size(): number {
    return this.#entries.size;
  }

  push(update: Update, transmitsMax = Infinity): void {
    const id = subjectOf(update);
    if (!this.#accepts(update)) return this.drop(id);
    const isUrgent = update.kind !== "alive" || this.#entries.get(id)?.isUrgent === true;
    this.#entries.delete(id);
    if (this.#entries.size >= QUEUE_MAX) {
      const last = this.#sorted().at(-1);
      if (last !== undefined) this.#entries.delete(last.id);
    }
    this.#order += 1;
    const bytes = updateBytes(update);
    this.#entries.set(id, { id, update, bytes, order: this.#order, isUrgent, transmitsMax, transmits: 0 });
  }

  /** Removes the queued update about a member. */
  drop(id: NodeId): void {
    this.#entries.delete(id);
  }

  /**
   * Returns as many updates as fit in `bytes`, and counts one transmission for each. An update leaves the
   * queue after `limit` transmissions. `except` is a member whose update the caller has already included.
   */
  take(bytes: number, limit: number, except?: NodeId): Update[] {
    const taken: Update[] = [];
    if (this.#entries.size === 0) return taken;
    let left = bytes;
    for (const entry of this.#sorted()) {
      if (entry.bytes > left || entry.id === except) continue;
      left -= entry.bytes;
      taken.push(entry.update);
      entry.transmits += 1;
      if (entry.transmits >= Math.min(limit, entry.transmitsMax)) this.#entries.delete(entry.id);
    }
    return taken;
  }

  #sorted(): Entry[] {
    return [...this.#entries.values()].sort(
      (a, b) => Number(b.isUrgent) - Number(a.isUrgent) || a.transmits - b.transmits || b.order - a.order,
    );
  }
}
