/**
 * The leaf set of a partial view, as in Pastry (Rowstron and Druschel, 2001): the next `viewSize / 2` alive
 * members on each side of the ring, and the members of any other status between them. A suspect does not
 * count, so its replacement is known before it dies. See L1 in docs/internals/protocols/membership.md.
 */
import type { MemberRecord } from "../../model/fleet/member.ts";
import type { NodeId } from "../../model/ids.ts";
import type { Instant } from "../machine.ts";
import type { MembershipOptions } from "./options.ts";
import type { ProberParts } from "./prober.ts";
import type { Arc, FullState } from "./protocol.ts";
import { digestOf } from "./records.ts";
import { isPresent, type Member } from "./view.ts";

/** Number of rounds after which a repair stops waiting for a member that responds only to probes. */
const ROUNDS_MAX = 4;

export class LeafSet {
  readonly #parts: ProberParts;
  readonly #options: MembershipOptions;
  readonly #size: number;
  readonly #isSubscribed: (id: NodeId) => boolean;
  /** The alive members, clockwise from this node. */
  #alive: readonly NodeId[] = [];
  #statusVersion = 0;
  /** The members whose state the current repair still needs. */
  #awaited: readonly NodeId[] = [];
  #rounds = 0;
  #lastRoundAt: Instant = -Infinity;
  deadline: Instant = Infinity;
  /** True once the neighbours on both sides have had nothing to add. Never becomes false again. */
  hasConverged = false;

  constructor(parts: ProberParts, options: MembershipOptions, isSubscribed: (id: NodeId) => boolean) {
    this.#parts = parts;
    this.#options = options;
    this.#size = options.viewSize ?? Infinity;
    this.#isSubscribed = isSubscribed;
  }

  /** True while the leaf set may have a gap, into which any member of the fleet would fit. */
  get isRepairing(): boolean {
    return this.#awaited.length > 0;
  }

  /** Returns whether a member with this ID belongs in the leaf set. */
  covers(id: NodeId): boolean {
    return isOnArc(id, this.#arcOf(this.#alive));
  }

  /** Starts with members that are known to be the true neighbours, on a LAN. */
  preload(records: readonly MemberRecord[], now: Instant): void {
    for (const record of records) this.#parts.view.addRecord(record, now);
    const roundTrip = { lastMs: 1, provenMs: 1 };
    for (const member of this.#parts.view.all()) member.roundTrip = roundTrip;
    this.#alive = this.#clockwise(records.map(({ id }) => id));
    this.hasConverged = true;
  }

  /** Adds the members that belong in the leaf set, and probes each except `sender`, as they may be dead. */
  admit(entries: FullState["members"], sender: NodeId, now: Instant): void {
    const { view, memberTable } = this.#parts;
    const candidates = entries.filter(
      ({ record: { id } }) =>
        id !== memberTable.self.id && !view.isNeighbour(id) && !memberTable.isBanned(id),
    );
    if (candidates.length === 0) return;
    const records = candidates.map(({ record }) => view.get(record.id)?.record ?? record);
    const alive = records.filter(({ status }) => status === "alive").map(({ id }) => id);
    const arc = this.#arcOf(this.#clockwise([...this.#alive, ...alive]));
    const gone = records.filter((record) => !isPresent({ record }) && isOnArc(record.id, arc));
    const tooFar = new Set(this.#farther([...this.#gone(), ...gone.map(({ id }) => id)]));
    for (const { record, evidence, goneForMs } of candidates) {
      if (!isOnArc(record.id, arc) || tooFar.has(record.id)) continue;
      const known = view.get(record.id);
      if (known !== undefined) this.#setRemote(known, false);
      else if (isPresent({ record })) memberTable.admit(record, false, now);
      else memberTable.remember(record, evidence, now - goneForMs, now);
      if (record.id !== sender && isPresent({ record })) view.probeNow(record.id);
    }
  }

  /** Returns a request for the records on `arc` that this node lacks. */
  request(arc: Arc | undefined = this.#arcOf(this.#alive)): FullState {
    const { view, memberTable } = this.#parts;
    const digests = view.neighbours().map(({ record }) => digestOf(record));
    const members = [{ record: memberTable.self, evidence: 0, goneForMs: 0 }];
    return { from: memberTable.sender, members, digests, ...(arc === undefined ? {} : { arc }) };
  }

  response({ from, digests, arc }: FullState, now: Instant): FullState {
    const known = new Set(digests);
    const state = this.#parts.memberTable.fullState(now);
    const members = state.members.filter(
      ({ record }) => record.id === from.id || (isOnArc(record.id, arc) && !known.has(digestOf(record))),
    );
    return { ...state, members };
  }

  onResponse(from: NodeId): void {
    if (this.#rounds > 0) this.#awaited = this.#awaited.filter((id) => id !== from);
  }

  tick(now: Instant): void {
    if (this.#statusVersion !== this.#parts.view.statusVersion) this.#trim();
    if (now >= this.deadline) this.#repair(now);
    this.hasConverged ||= this.#alive.length > 0 && !this.isRepairing;
  }

  /** Drops the members that no longer belong in the leaf set, and starts a repair if the rest has changed. */
  #trim(): void {
    const { view } = this.#parts;
    const members = view.neighbours();
    const all = this.#clockwise(
      members.flatMap(({ record }) => (record.status === "alive" ? record.id : [])),
    );
    const arc = this.#arcOf(all);
    for (const member of members) if (!isOnArc(member.record.id, arc)) this.#drop(member);
    // The nearest dead are witnesses for the directory. The newest stay so that old state cannot revive them.
    const farther = this.#farther(this.#gone()).flatMap((id) => view.get(id) ?? []);
    const newestFirst = farther.sort((a, b) => b.changedAt - a.changedAt);
    for (const member of newestFirst.slice(this.#size)) this.#drop(member);
    this.#statusVersion = view.statusVersion;
    const alive = all.filter((id) => isOnArc(id, arc));
    if (alive.length === this.#alive.length && alive.every((id, index) => id === this.#alive[index])) return;
    this.#alive = alive;
    this.#awaited = this.#partners().map(({ id }) => id);
    this.#rounds = 0;
    this.deadline = this.#lastRoundAt + this.#options.gossipIntervalMs * (this.hasConverged ? 3 : 1);
  }

  /** Requests state from the partners. A second round always follows, as they may be repairing too. */
  #repair(now: Instant): void {
    const { view, outbox } = this.#parts;
    if (this.#rounds > 0) for (const id of this.#awaited) view.probeNow(id);
    for (const { id, arc } of this.#partners()) {
      const to = view.get(id)?.record.addresses[0] ?? "";
      outbox.push({ kind: "push-pull", to, member: id, state: this.request(arc) });
    }
    this.#rounds += 1;
    this.#lastRoundAt = now;
    if (this.#rounds >= ROUNDS_MAX) this.#awaited = [];
    this.deadline = this.isRepairing ? now + this.#options.settleMs : Infinity;
  }

  /**
   * Returns the nearest and the outermost member of each side. The nearest leads a node that knows only far
   * members to its place, and the outermost knows the members that fill a gap. Each gets a request for its
   * own side only, or else the members behind it would fill a gap on the other side, around the ring.
   */
  #partners(): { readonly id: NodeId; readonly arc: Arc | undefined }[] {
    const half = this.#size / 2;
    const { length } = this.#alive;
    if (length === 0) return [];
    const at = (index: number): NodeId => this.#alive.at(index) ?? "";
    // While members are missing, the two sides overlap. This many belong to one side alone.
    const reach = Math.max(1, length - half);
    return [...new Set([0, reach - 1, length - reach, length - 1])].map((index) => ({
      id: at(index),
      arc: length <= half ? undefined : index < reach ? [at(-1), at(half - 1)] : [at(-half), at(0)],
    }));
  }

  #drop(member: Member): void {
    if (this.#isSubscribed(member.record.id)) this.#setRemote(member, true);
    else this.#parts.memberTable.remove(member, "member-out-of-view");
  }

  #setRemote(member: Member, isRemote: boolean): void {
    this.#parts.view.setRemote(member, isRemote);
    this.#parts.outbox.event({ kind: "member-updated", member: member.record });
  }

  #gone(): NodeId[] {
    return this.#parts.view.neighbours().flatMap((member) => (isPresent(member) ? [] : member.record.id));
  }

  /** Returns the IDs without the nearest `viewSize` of each side. */
  #farther(ids: readonly NodeId[]): NodeId[] {
    return this.#clockwise(ids).slice(this.#size, -this.#size);
  }

  #clockwise(ids: readonly NodeId[]): NodeId[] {
    const self = this.#parts.memberTable.self.id;
    const sorted = ids.toSorted();
    return [...sorted.filter((id) => id > self), ...sorted.filter((id) => id < self)];
  }

  /** Returns the arc between the outermost members, or undefined if the leaf set spans the whole ring. */
  #arcOf(clockwise: readonly NodeId[]): Arc | undefined {
    const half = this.#size / 2;
    return clockwise.length < this.#size ? undefined : [clockwise.at(-half) ?? "", clockwise[half - 1] ?? ""];
  }
}

function isOnArc(id: NodeId, arc: Arc | undefined): boolean {
  if (arc === undefined) return true;
  const [first, last] = arc;
  return first <= last ? first <= id && id <= last : first <= id || id <= last;
}
