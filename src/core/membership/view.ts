/**
 * The member list: all other nodes known to this node. A *neighbour* is a member that this node probes in turn
 * and gossips with. In a full view, every member is a neighbour. In a partial view, the neighbours are the leaf
 * set, and the members that only a subscription keeps are *remote*.
 */
import { assert } from "../../model/assert.ts";
import { shuffled, type Rng } from "../rng.ts";
import type { Instant } from "../machine.ts";
import type { NodeId } from "../../model/ids.ts";
import type { MemberRecord } from "../../model/fleet/member.ts";
import type { Suspicion } from "./suspicion.ts";

/** Maximum number of members queued for a priority probe. Others wait for their regular turn. */
const URGENT_MAX = 64;

/**
 * With up to this many other members, the probe order is fixed instead of reshuffled each round as in SWIM.
 * With two other members, reshuffling could put three periods between two probes of one member, and so delay
 * failure detection.
 */
const STEADY_MEMBERS = 2;

/** A member as this node sees it. Only View may replace `record` and `isRemote`. */
export interface Member {
  record: MemberRecord;
  isRemote: boolean;
  /** The local time of the member's last status change. */
  changedAt: Instant;
  /** Present exactly while the status is suspect. */
  suspicion: Suspicion | undefined;
  /**
   * The evidence stamp (see suspicion.ts) with which the member was last declared dead. The stamp is included
   * in full state exchanges.
   */
  evidence: number;
  /**
   * The relay that forwarded the last ack, and the number of consecutive probes that succeeded only
   * indirectly. Undefined if the member acks directly.
   */
  detour: { readonly through: NodeId; readonly probes: number } | undefined;
  /** The ping whose round trip is being measured. */
  timed?: { readonly sequence: number; readonly sentAt: Instant } | undefined;
  /**
   * `lastMs` is the last RTT sample. `provenMs` is the estimate, which needs at least two samples (see
   * round-trips.ts).
   */
  roundTrip?: { readonly lastMs: number; readonly provenMs?: number };
  minRoundTripMs?: number;
  link?: LinkSamples;
}

/** The results of the direct pings to one member (see packet-loss.ts). */
export interface LinkSamples {
  /** The pings that are not counted yet, oldest first. `answeredAt` is Infinity without an ack. */
  pings: { readonly sequence: number; answeredAt: Instant }[];
  /** The number of lost pings since the last counted ack. */
  lost: number;
  acks: number;
  /** The value of `acks` at each recent gap. */
  gaps: readonly number[];
  isLossy: boolean;
  /** The member's boot ID when its last ack was counted. */
  life?: number | undefined;
}

/** Number of consecutive probes with only indirect acks after which the direct link counts as down. */
const CUT_PROBES = 2;

/** Returns whether the member is reachable only through other members. */
export function isCutOff({ detour }: Member): boolean {
  return detour !== undefined && detour.probes >= CUT_PROBES;
}

/** Returns whether the member is alive or suspect. Only such members are probed, gossiped to and counted. */
export function isPresent(member: Pick<Member, "record">): boolean {
  return member.record.status === "alive" || member.record.status === "suspect";
}

export class View {
  /** Rises with each change of the list. */
  version = 0;
  /** Rises when a member enters, leaves, restarts or changes its status. */
  statusVersion = 0;
  /** Members to probe at once, beside the regular probes, each with the evidence stamp of a reported death. */
  readonly requested = new Map<NodeId, number | undefined>();
  readonly #rng: Rng;
  readonly #members = new Map<NodeId, Member>();
  /** The members that remain to be probed in the current round. The next one is at the end of the array. */
  #round: NodeId[] = [];
  /** Members to probe with priority, oldest request first. */
  readonly #urgent = new Set<NodeId>();
  #wasUrgent = false;
  #present = 0;

  constructor(rng: Rng) {
    this.#rng = rng;
  }

  get(id: NodeId): Member | undefined {
    return this.#members.get(id);
  }

  /** Adds a member, whose ID must be new. */
  add(member: Member): void {
    const id = member.record.id;
    assert(!this.#members.has(id), "a member is added once");
    this.#members.set(id, member);
    this.#count(member, 1);
    this.statusVersion += 1;
    if (member.isRemote) return;
    // Inserting at a random position of the current round means that a new member is probed within two rounds
    // (SWIM 4.3).
    this.#round.splice(this.#rng.int(this.#round.length + 1), 0, id);
  }

  addRecord(record: MemberRecord, changedAt: Instant, isRemote = false, evidence = 0): void {
    this.add({ record, isRemote, changedAt, suspicion: undefined, evidence, detour: undefined });
  }

  remove(id: NodeId): void {
    const member = this.#members.get(id);
    if (member !== undefined) this.#count(member, -1);
    this.statusVersion += 1;
    this.#members.delete(id);
    this.#urgent.delete(id);
  }

  /** Replaces a member's record. */
  setRecord(member: Member, record: MemberRecord): void {
    const { status, meta } = member.record;
    if (status !== record.status || meta.life !== record.meta.life) this.statusVersion += 1;
    this.#count(member, -1);
    member.record = record;
    this.#count(member, 1);
  }

  setRemote(member: Member, isRemote: boolean): void {
    this.statusVersion += 1;
    this.#count(member, -1);
    member.isRemote = isRemote;
    this.#count(member, 1);
  }

  #count(member: Member, change: number): void {
    this.version += 1;
    if (isPresent(member) && !member.isRemote) this.#present += change;
  }

  isNeighbour(id: NodeId): boolean {
    return this.#members.get(id)?.isRemote === false;
  }

  neighbours(): Member[] {
    return [...this.#members.values()].filter(({ isRemote }) => !isRemote);
  }

  all(): IterableIterator<Member> {
    return this.#members.values();
  }

  /** The number of alive and suspect neighbours. */
  get presentCount(): number {
    return this.#present;
  }

  /** Queues the member for a priority probe. */
  probeSoon(id: NodeId): void {
    if (this.#members.get(id)?.isRemote === true) this.probeNow(id);
    else if (this.#urgent.size < URGENT_MAX) this.#urgent.add(id);
  }

  probeNow(id: NodeId, reportedDeath = this.requested.get(id)): void {
    this.requested.set(id, reportedDeath);
  }

  /** Returns a random sample of up to `count` distinct neighbours that satisfy `accepts`. */
  sample(count: number, accepts: (member: Member) => boolean): Member[] {
    const candidates = this.neighbours().filter(accepts);
    return shuffled(candidates, this.#rng).slice(0, count);
  }

  /**
   * Returns the next member to probe: a member queued by `probeSoon`, or else the next alive or suspect
   * member of the round. Each member is probed once per round, and larger rounds are shuffled (SWIM 4.3).
   * Priority probes alternate with regular probes, so that constantly suspected members cannot starve the
   * rest.
   *
   * `last` is the member that just pinged this node. If `last` is next in the round, the member after `last`
   * is probed first. In a fleet of three, this swap makes the nodes probe each other in a ring, so each node
   * is probed in every period.
   */
  nextProbed(last?: NodeId): Member | undefined {
    const urgent = this.#wasUrgent ? undefined : this.#nextUrgent();
    this.#wasUrgent = urgent !== undefined;
    return urgent ?? this.#nextInTurn(last);
  }

  #nextUrgent(): Member | undefined {
    for (const id of this.#urgent) {
      this.#urgent.delete(id);
      const member = this.#members.get(id);
      if (member !== undefined && isPresent(member)) return member;
    }
    return undefined;
  }

  #nextInTurn(last: NodeId | undefined): Member | undefined {
    // Try the rest of this round, then one full new round. Stop after that, because no member may be alive or
    // suspect.
    for (let pass = 0; pass < 2; pass++) {
      const next = this.#round.at(-2);
      if (last !== undefined && next !== undefined && this.#round.at(-1) === last)
        this.#round.splice(-2, 2, last, next);
      for (let id = this.#round.pop(); id !== undefined; id = this.#round.pop()) {
        const member = this.#members.get(id);
        if (member !== undefined && isPresent(member)) return member;
      }
      const ids = this.neighbours().map(({ record }) => record.id);
      this.#round = ids.length <= STEADY_MEMBERS ? ids : shuffled(ids, this.#rng);
    }
    return undefined;
  }
}
