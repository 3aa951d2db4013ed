/** The routing table, and the picture of the ring that the table and the leaf set give together. */
import { isUp, type MemberRecord } from "../../model/fleet/member.ts";
import {
  byId,
  idAt,
  positionOf,
  rangesOfArc,
  ringDistance,
  ringSize,
  shareOf,
  wholeRing,
  isInRange,
  type IdRange,
} from "../../model/fleet/ring.ts";
import type { NodeId } from "../../model/ids.ts";
import type { Contact, Neighbourhood } from "./protocol.ts";

/** Below this view size the table is binary, or it would hold the whole of a small fleet. */
const wideViewSize = 48;
/** The table resolves this many bits of a key, which is enough for 10¹² nodes. */
const bitsMax = 40n;

export interface Ring {
  readonly leafSet: readonly MemberRecord[];
  /** The live members of the leaf set and the routing entries, sorted by ID. */
  readonly contacts: readonly Contact[];
  /** The IDs among which the leaf set lacks no member, as far as this node can tell. */
  readonly span: readonly IdRange[];
  /** Routing entries that are near enough for the leaf set, but are not in it. */
  readonly missing: readonly Contact[];
}

export function isInSpan(key: string, { span }: Ring): boolean {
  return span.some((range) => isInRange(key, range));
}

/** Estimates the number of live members from the density of the leaf set. */
export function fleetSizeOf(ring: Ring): number {
  const share = ring.span.reduce((sum, range) => sum + shareOf(range), 0);
  return Math.max(1, (ring.contacts.filter(({ id }) => isInSpan(id, ring)).length - 1) / share);
}

export class RoutingTable {
  /** False until this node has found its neighbours. Before that, its leaf set proves nothing. */
  isJoined = false;
  /** The live nodes nearest to each target, nearest first. */
  readonly slots = new Map<string, readonly Contact[]>();
  readonly #view: Neighbourhood;
  readonly #viewSize: number;

  constructor(view: Neighbourhood, viewSize: number) {
    this.#view = view;
    this.#viewSize = viewSize;
  }

  entries(): Contact[] {
    return [...new Map([...this.slots.values()].flat().map((entry) => [entry.id, entry])).values()];
  }

  fill(target: string, nearest: readonly Contact[]): void {
    const others = nearest.filter(({ id }) => id !== this.#view.self().id);
    this.slots.set(target, others.slice(0, this.#viewSize < wideViewSize ? 1 : 2));
  }

  /** Returns true if a target has no entry, or several nodes probably lie between it and its entry. */
  isStale(target: string, fleetSize: number): boolean {
    const [entry] = this.slots.get(target) ?? [];
    return entry === undefined || Number(ringDistance(entry.id, target)) / Number(ringSize) > 3 / fleetSize;
  }

  /** Removes an entry, and returns the targets that it served. */
  remove(id: NodeId): string[] {
    const isOther = (entry: Contact): boolean => entry.id !== id;
    const served = [...this.slots].filter(([, entries]) => !entries.every(isOther));
    for (const [target, entries] of served) this.slots.set(target, entries.filter(isOther));
    return served.map(([target]) => target);
  }

  /**
   * Returns the parts of a range that may hold members which no reachable node knows, as in a partition. Such
   * a part has half a leaf set of silent members on each side.
   */
  gaps({ first, last }: IdRange): IdRange[] {
    const members = this.#view.leafSet().filter(({ status }) => status !== "left");
    const at = (index: number): MemberRecord => members[index % members.length] as MemberRecord;
    const alive = members.flatMap(({ status }, index) => (status === "alive" ? index : []));
    const half = this.#viewSize / 2;
    return alive
      .map((from, nth) => ({ from, to: alive[nth + 1] ?? (alive[0] ?? 0) + members.length }))
      .flatMap(({ from, to }) =>
        to - from > 2 * half ? rangesOfArc(at(from + half).id, at(to - half).id) : [],
      )
      .map((gap) => ({
        first: gap.first > first ? gap.first : first,
        last: gap.last < last ? gap.last : last,
      }))
      .filter((gap) => gap.first <= gap.last);
  }

  /** Returns the keys that need entries. Row r has 8 on each side, 16⁻ʳ of the ring apart. */
  targets(ring: Ring): string[] {
    const [bits, perSide] = this.#viewSize < wideViewSize ? [1n, 1n] : [4n, 8n];
    const own = positionOf(this.#view.self().id);
    const targets = new Set<string>();
    for (let shift = bits, before = -1; shift <= bitsMax && targets.size > before; shift += bits) {
      before = targets.size;
      for (let step = -perSide; step <= perSide; step++) {
        const target = idAt(own + step * (ringSize >> shift));
        if (!isInSpan(target, ring)) targets.add(target);
      }
    }
    return [...targets];
  }

  /** Returns the ring with up to `perSlot` entries for each target. The leaf set overrides an entry. */
  ring(perSlot = 2): Ring {
    const [self, leafSet] = [this.#view.self().id, this.#view.leafSet()];
    const far = new Map<NodeId, Contact>();
    for (const slot of this.slots.values())
      for (const entry of slot.slice(0, perSlot)) far.set(entry.id, entry);
    for (const { id } of leafSet) far.delete(id);
    const live = leafSet.filter((one) => one.id === self || isUp(one));
    const contacts = [...live, ...far.values()].sort(byId);
    if (far.size === 0 && contacts.length <= this.#viewSize)
      return { leafSet, contacts, span: [wholeRing], missing: [] };
    const own = contacts.findIndex(({ id }) => id === self);
    const missing: Contact[] = [];
    const edge = (side: number): NodeId => {
      let last = self;
      for (let step = 1; step <= this.#viewSize / 2; step++) {
        const next = contacts.at((own + side * step) % contacts.length) as Contact;
        if (far.has(next.id)) {
          missing.push(next);
          break;
        }
        last = next.id;
      }
      return last;
    };
    return { leafSet, contacts, span: rangesOfArc(edge(-1), edge(1)), missing };
  }
}
