/**
 * The state machine for the status of fleet members: merges gossip and local probe results into this node's
 * view of the fleet.
 *
 * When two updates are about the same member, the greater incarnation wins. At the same incarnation, dead and
 * left override suspect, and suspect overrides alive. A gossiped death only turns an alive member into a
 * suspect. Only the member itself can raise its incarnation, so no other node can refute on its behalf (SWIM
 * 4.2). The numbered invariants are in docs/internals/protocols/membership.md.
 */
import { assert } from "../../model/assert.ts";
import type { NodeId } from "../../model/ids.ts";
import {
  isAwayForRestart,
  type MemberMeta,
  type MemberRecord,
  plannedRestartMs,
} from "../../model/fleet/member.ts";
import type { Instant } from "../machine.ts";
import type { Rng } from "../rng.ts";
import type { Awareness } from "./awareness.ts";
import type { BroadcastQueue } from "./broadcast-queue.ts";
import type { LostMembers } from "./lost-members.ts";
import type { MembershipOptions } from "./options.ts";
import type { FullState, Outbox, Sender, SuspicionReason, Update } from "./protocol.ts";
import type { RoundTrips } from "./round-trips.ts";
import { reasonOf, Suspicion } from "./suspicion.ts";
import { suspicionTimeoutMs, type SuspicionBounds } from "./timing.ts";
import { asAlive, isSameContent, transmitsOf } from "./records.ts";
import { isPresent, type Member, type View } from "./view.ts";

export interface MemberTableParts {
  readonly view: View;
  readonly queue: BroadcastQueue;
  readonly outbox: Outbox;
  readonly awareness: Awareness;
  readonly roundTrips: RoundTrips;
  readonly lost: LostMembers;
  readonly rng: Rng;
}

/**
 * A suspect or dead update to send directly to the accused member, so that the member can refute the update
 * immediately.
 */
export interface Notice {
  readonly member: MemberRecord;
  readonly update: Update;
}

type Accusation = Extract<Update, { readonly kind: "suspect" | "dead" | "left" }>;
type SuspectUpdate = Extract<Update, { readonly kind: "suspect" }>;
type DeadUpdate = Extract<Update, { readonly kind: "dead" }>;

export class MemberTable {
  readonly #parts: MemberTableParts;
  readonly #options: MembershipOptions;
  readonly #suspects = new Set<NodeId>();
  readonly #gone = new Set<NodeId>();
  readonly #banned = new Set<NodeId>();
  #self: MemberRecord;
  #hasTurnover = false;

  constructor(parts: MemberTableParts, options: MembershipOptions, self: MemberRecord) {
    assert(self.addresses.length > 0, "a member has an address");
    this.#parts = parts;
    this.#options = options;
    this.#self = self;
  }

  get self(): MemberRecord {
    return this.#self;
  }

  get sender(): Sender {
    return { id: this.#self.id, address: this.#self.addresses[0] ?? "" };
  }

  /** Whether any member is dead. Members that left do not count, because they get no reconnect pings. */
  get hasDead(): boolean {
    for (const id of this.#gone) if (this.#parts.view.get(id)?.record.status === "dead") return true;
    return false;
  }

  /** Returns whether any member joined, returned, refuted, died or left since the last call. */
  takeChurnFlag(): boolean {
    const hadChurn = this.#hasTurnover;
    this.#hasTurnover = false;
    return hadChurn;
  }

  /** The update that describes this node. A record that changes during a leave must not announce it as alive. */
  get ownUpdate(): Update {
    const { id, incarnation, status } = this.#self;
    return status === "left" ? { kind: status, id, incarnation } : { kind: "alive", record: this.#self };
  }

  announceMeta(meta: MemberMeta): void {
    this.#bumpIncarnation({ meta });
  }

  announceAddresses(addresses: readonly string[], meta = this.#self.meta): void {
    this.#bumpIncarnation({ addresses, meta });
  }

  /** Announces that this node is alive again after leaving. */
  announceReturn(): void {
    this.#bumpIncarnation({ status: "alive" });
  }

  announceLeave(): void {
    this.#self = { ...this.#self, status: "left" };
    this.#parts.queue.push(this.ownUpdate);
  }

  isBanned(id: NodeId): boolean {
    return this.#banned.has(id);
  }

  /**
   * Bans a member that an operator removed from the fleet. The member is marked as left, and no gossip can
   * revive it (invariant M11 in docs/internals/protocols/membership.md).
   */
  ban(id: NodeId, now: Instant): void {
    if (id === this.#self.id || this.#banned.has(id)) return;
    this.#banned.add(id);
    this.#parts.lost.drop(id);
    const member = this.#parts.view.get(id);
    if (member !== undefined && member.record.status !== "left")
      this.#applyLeft(member, member.record.incarnation, now);
  }

  /** Merges one gossiped update. Returns true if the update revived a member that was dead or had left. */
  apply(update: Update, now: Instant): boolean {
    if (this.#banned.has(update.kind === "alive" ? update.record.id : update.id)) return false;
    if (update.kind === "alive") {
      if (update.record.id !== this.#self.id) return this.#applyAlive(update.record, now);
      this.#handleOwnRecord(update.record);
      return false;
    }
    if (update.id === this.#self.id) {
      this.#refute(update);
      return false;
    }
    const member = this.#parts.view.get(update.id);
    if (member?.isRemote === true && update.kind !== "left") {
      // A report about a remote member changes nothing until this node's own probe has failed.
      if (isPresent(member))
        this.#parts.view.probeNow(update.id, update.kind === "dead" ? update.evidence : undefined);
      return false;
    }
    if (member === undefined || update.incarnation < member.record.incarnation) return false;
    if (!isPresent(member)) return false;
    if (update.kind === "suspect") this.#applySuspect(member, update, now);
    else if (update.kind === "dead") this.#handleReportedDeath(member, update, now);
    else this.#applyLeft(member, update.incarnation, now);
    return false;
  }

  /**
   * Merges another node's full state. If that state lists a member as suspect or dead while this node
   * considers the member present, the listed status may be outdated and is not adopted. Instead, the member
   * is probed immediately, and a notice is returned so that the member can refute the status.
   */
  applyState(state: FullState, now: Instant): Notice[] {
    const notices: Notice[] = [];
    for (const { record, evidence, goneForMs } of state.members) {
      if (this.#banned.has(record.id)) continue;
      if (record.id === this.#self.id) {
        this.#handleOwnRecord(record);
        continue;
      }
      const known = this.#parts.view.get(record.id);
      const isGone = record.status === "dead" || record.status === "left";
      if (known === undefined && isGone) {
        this.remember(record, evidence, now - goneForMs, now);
      } else if (record.status === "alive") {
        this.#applyAlive(record, now);
        // This node may consider the member dead while the sender considers the member alive, as after a
        // partition. Notify the member, because only the member itself can refute its death.
        const notice = this.noticeFor(record.id);
        if (notice?.kind === "dead") notices.push({ member: record, update: notice });
      } else if (record.status === "left") {
        this.apply({ kind: "left", id: record.id, incarnation: record.incarnation }, now);
      } else if (
        known === undefined ||
        (isPresent(known) && record.incarnation >= known.record.incarnation)
      ) {
        this.#applyAlive(asAlive(record), now);
        this.#parts.view.probeSoon(record.id);
        const facts = { id: record.id, incarnation: record.incarnation, accuser: state.from.id, evidence };
        notices.push({ member: record, update: { kind: record.status, ...facts } });
      }
    }
    return notices;
  }

  /** Handles a failed local probe of `id` at `incarnation`. */
  accuse(
    accused: { readonly id: NodeId; readonly incarnation: number },
    reason: SuspicionReason,
    now: Instant,
    reportedDeath?: number,
  ): void {
    const member = this.#parts.view.get(accused.id);
    if (member === undefined || !isPresent(member)) return;
    if (member.record.incarnation !== accused.incarnation) return;
    const facts = { kind: "suspect", ...accused, accuser: this.#self.id } as const;
    // A refusal confirms a reported death only if the reporter's grace period has run out.
    if (reportedDeath !== undefined && (reason === "timeout" || reasonOf(reportedDeath) === reason))
      return this.#applyDead(member, { ...facts, kind: "dead", evidence: reportedDeath }, now);
    if (member.suspicion === undefined) {
      this.#suspect(member, { ...facts, evidence: reason === "timeout" ? 0 : 1 }, now);
      return;
    }
    const outcome = member.suspicion.recordLocal(this.#self.id, reason, now);
    if (outcome === "known") return;
    this.#parts.queue.push({ ...facts, evidence: member.suspicion.evidence });
    if (outcome === "changed") this.#emitSuspicion(member, this.#self.id);
  }

  /**
   * Returns the update that tells a member that it is considered suspect, dead or departed, so that the
   * member can refute that status (Lifeguard 4.3, the buddy system).
   */
  noticeFor(id: NodeId): Update | undefined {
    const member = this.#parts.view.get(id);
    if (member === undefined || member.record.status === "alive") return undefined;
    const { status, incarnation } = member.record;
    if (status === "left") return { kind: "left", id, incarnation };
    const evidence = member.suspicion?.evidence ?? member.evidence;
    return { kind: status, id, incarnation, accuser: this.#self.id, evidence };
  }

  /**
   * Declares members dead whose suspicion timed out, and drops members that died or left more than
   * `forgetAfterMs` ago.
   */
  expire(now: Instant): void {
    const { view } = this.#parts;
    for (const id of this.#suspects) {
      const member = view.get(id);
      assert(member?.suspicion !== undefined, "M4: a suspect has a suspicion");
      if (member.suspicion.endsAt() > now) continue;
      const facts = { id, incarnation: member.record.incarnation, accuser: this.#self.id };
      this.#applyDead(member, { kind: "dead", ...facts, evidence: member.suspicion.evidence }, now);
    }
    for (const id of this.#gone) {
      const member = view.get(id);
      assert(member !== undefined && !isPresent(member), "M5: only dead and left members are gone");
      if (member.changedAt + this.#options.forgetAfterMs > now) continue;
      this.remove(member, "member-forgotten");
      if (member.record.status === "dead") this.markLost(id, member.record.addresses[0] ?? "", now);
    }
  }

  /** Adds a member to the view. Unless it is listed as alive, it is a suspect with a grace period. */
  admit(record: MemberRecord, isRemote: boolean, now: Instant): void {
    this.#parts.view.addRecord(asAlive(record), now, isRemote);
    this.#parts.outbox.event({ kind: "member-joined", member: record, isNewToView: true });
    if (record.status !== "alive")
      this.accuse({ id: record.id, incarnation: record.incarnation }, "refused", now);
  }

  remove({ record }: Member, kind: "member-forgotten" | "member-out-of-view"): void {
    this.#suspects.delete(record.id);
    this.#gone.delete(record.id);
    this.#parts.view.remove(record.id);
    this.#parts.queue.drop(record.id);
    this.#parts.outbox.event({ kind, member: record });
  }

  /** Registers a node that is not in the member list for periodic pings, in case it is still alive. */
  markLost(id: NodeId, address: string, now: Instant): void {
    const evicted =
      id === this.#self.id || this.#banned.has(id) ? undefined : this.#parts.lost.add({ id, address }, now);
    if (evicted !== undefined) this.#parts.outbox.event({ kind: "member-given-up", id: evicted.id });
  }

  deadline(): Instant | undefined {
    let earliest = Infinity;
    const { view } = this.#parts;
    for (const id of this.#suspects)
      earliest = Math.min(earliest, view.get(id)?.suspicion?.endsAt() ?? Infinity);
    for (const id of this.#gone) {
      earliest = Math.min(earliest, (view.get(id)?.changedAt ?? Infinity) + this.#options.forgetAfterMs);
    }
    return earliest === Infinity ? undefined : earliest;
  }

  /** Extends all suspicions by the length of a local pause, because refutations may still be queued. */
  extendSuspicions(pausedMs: number): void {
    for (const id of this.#suspects) this.#parts.view.get(id)?.suspicion?.extend(pausedMs);
  }

  fullState(now: Instant): FullState {
    const members: FullState["members"][number][] = [{ record: this.#self, evidence: 0, goneForMs: 0 }];
    for (const member of this.#parts.view.neighbours()) {
      const evidence = member.suspicion?.evidence ?? member.evidence;
      const goneForMs = isPresent(member) ? 0 : Math.max(0, now - member.changedAt);
      members.push({ record: member.record, evidence, goneForMs });
    }
    return { from: this.sender, members };
  }

  #applyAlive(record: MemberRecord, now: Instant): boolean {
    const { view, queue, outbox } = this.#parts;
    const known = view.get(record.id);
    if (known === undefined) {
      // A partial view takes new members only through `admit`.
      if (this.#options.viewSize !== undefined) return false;
      view.addRecord(record, now);
      queue.push({ kind: "alive", record });
      this.#hasTurnover = true;
      outbox.event({ kind: "member-joined", member: record });
      return false;
    }
    return record.incarnation > known.record.incarnation && this.markAlive(known, record, now);
  }

  /** Replaces a member's record whatever its incarnation. Returns true if the member was dead or had left. */
  markAlive(known: Member, record: MemberRecord, now: Instant): boolean {
    const { view, queue, outbox } = this.#parts;
    const before = known.record;
    const { suspicion } = known;
    view.setRecord(known, asAlive(record));
    known.suspicion = undefined;
    this.#suspects.delete(record.id);
    this.#gone.delete(record.id);
    if (before.status !== "alive") {
      known.changedAt = now;
      this.#hasTurnover = true;
    }
    const transmits = this.#options.viewSize === undefined ? Infinity : transmitsOf(before, record);
    if (transmits > 0) queue.push({ kind: "alive", record: known.record }, transmits);
    const hasReturned = before.status === "dead" || before.status === "left";
    if (suspicion !== undefined) {
      outbox.event({ kind: "member-refuted", member: known.record, suspectedForMs: now - suspicion.since });
    }
    if (hasReturned) outbox.event({ kind: "member-joined", member: known.record });
    else if (!isSameContent(before, known.record))
      outbox.event({ kind: "member-updated", member: known.record });
    return hasReturned;
  }

  #applySuspect(member: Member, update: SuspectUpdate, now: Instant): void {
    if (member.suspicion === undefined || update.incarnation > member.record.incarnation) {
      this.#suspect(member, update, now);
    } else {
      const outcome = member.suspicion.recordRemote(update.accuser, update.evidence, now);
      if (outcome === "known") return;
      this.#parts.queue.push(update);
      if (outcome === "changed") this.#emitSuspicion(member, update.accuser);
    }
    // Unlike in SWIM, a few of the nodes that receive a suspicion probe the suspect immediately. The
    // suspicion is then confirmed or refuted within a period or two, at any fleet size.
    const probersWanted = 2 * this.#options.suspicionConfirmations;
    if (this.#parts.rng.next() * (this.#parts.view.presentCount + 1) < probersWanted) {
      this.#parts.view.probeSoon(update.id);
    }
  }

  #suspect(member: Member, update: SuspectUpdate, now: Instant): void {
    const settings = { bounds: this.#suspicionBounds(update.id), graceMs: this.#graceMs(member) };
    member.suspicion = new Suspicion(settings, update, now);
    member.changedAt = now;
    this.#parts.view.setRecord(member, {
      ...member.record,
      incarnation: update.incarnation,
      status: "suspect",
    });
    this.#suspects.add(update.id);
    this.#parts.queue.push(update);
    this.#emitSuspicion(member, update.accuser);
  }

  #isAwayForRestart({ record }: Member): boolean {
    return isAwayForRestart(record, (id) => this.#parts.view.get(id)?.record);
  }

  #graceMs(member: Member): number {
    return Math.max(this.#options.refusedGraceMs, this.#isAwayForRestart(member) ? plannedRestartMs : 0);
  }

  #emitSuspicion(member: Member, accuser: NodeId): void {
    const isOwnProbe = accuser === this.#self.id;
    if (member.suspicion?.reason === "refused") {
      const graceMs = this.#graceMs(member);
      this.#parts.outbox.event({ kind: "member-refused", member: member.record, accuser, graceMs });
    } else this.#parts.outbox.event({ kind: "member-suspected", member: member.record, accuser, isOwnProbe });
  }

  /**
   * Handles a death declared by another node. The death is accepted if this node has also suspected the
   * member for a while. An unexpected death report may come from the other side of a partition that just
   * healed, so the member only becomes suspect and gets time to refute.
   */
  #handleReportedDeath(member: Member, update: DeadUpdate, now: Instant): void {
    // The reporter may have missed the announcement.
    if (this.#isAwayForRestart(member) && member.suspicion?.reason === "refused")
      return this.#parts.view.probeSoon(update.id);
    const isSuspectedLocally =
      update.incarnation === member.record.incarnation && member.suspicion?.isYoung(now) === false;
    if (isSuspectedLocally) return this.#applyDead(member, update, now);
    this.#applySuspect(member, { ...update, kind: "suspect" }, now);
    this.#parts.view.probeSoon(update.id);
  }

  #applyDead(member: Member, update: DeadUpdate, now: Instant): void {
    const { suspicion } = member;
    this.#depart(member, { status: "dead", incarnation: update.incarnation }, now);
    member.evidence = update.evidence;
    this.#parts.queue.push(update);
    const detection = {
      reason: reasonOf(update.evidence),
      accuser: update.accuser,
      accusers: suspicion?.accusers ?? 0,
      suspectedForMs: suspicion === undefined ? 0 : now - suspicion.since,
    };
    this.#parts.outbox.event({ kind: "member-dead", member: member.record, detection });
  }

  #applyLeft(member: Member, incarnation: number, now: Instant): void {
    this.#depart(member, { status: "left", incarnation }, now);
    this.#parts.queue.push({ kind: "left", id: member.record.id, incarnation });
    this.#parts.outbox.event({ kind: "member-left", member: member.record });
  }

  #depart(member: Member, change: Pick<MemberRecord, "status" | "incarnation">, now: Instant): void {
    member.suspicion = undefined;
    member.changedAt = now;
    this.#parts.view.setRecord(member, { ...member.record, ...change });
    this.#suspects.delete(member.record.id);
    this.#gone.add(member.record.id);
    this.#hasTurnover = true;
  }

  /** Records a member that was already dead or had left before this node joined. */
  remember(record: MemberRecord, evidence: number, changedAt: Instant, now: Instant): void {
    if (changedAt + this.#options.forgetAfterMs <= now) return;
    this.#parts.view.addRecord(record, changedAt, false, evidence);
    this.#gone.add(record.id);
    this.#parts.outbox.event({ kind: "member-already-gone", id: record.id });
  }

  #refute(accusation: Accusation): void {
    if (this.#self.status !== "alive") return;
    if (accusation.incarnation < this.#self.incarnation) {
      // The accuser missed the refutation, so gossip it again.
      this.#parts.queue.push({ kind: "alive", record: this.#self });
      return;
    }
    this.#bumpIncarnation({ incarnation: accusation.incarnation });
    this.#parts.awareness.adjust(1);
    const accuser = accusation.kind === "left" ? undefined : accusation.accuser;
    this.#parts.outbox.event({ kind: "self-refuted", incarnation: this.#self.incarnation, accuser });
  }

  /**
   * Handles the member record that another node has about the local node. If that record is newer or wrong,
   * for example from before this agent restarted, the local node announces a higher incarnation.
   */
  #handleOwnRecord(record: MemberRecord): void {
    const { incarnation, status } = this.#self;
    if (status !== "alive" || record.incarnation < incarnation) return;
    const { addresses } = record;
    // Two clones behind NAT may have the same relays, and therefore the same addresses.
    const isOtherRun = record.meta.relays !== undefined && record.meta.life !== this.#self.meta.life;
    // Only the first address identifies a machine, because clones have the same container bridges.
    if (isOtherRun || !this.#self.addresses.includes(addresses[0] ?? ""))
      this.#parts.outbox.event({ kind: "self-elsewhere", addresses });
    if (record.status === "alive") {
      if (record.incarnation > incarnation || !isSameContent(record, this.#self)) {
        this.#bumpIncarnation({ incarnation: record.incarnation });
      }
      return;
    }
    if (record.status === "left")
      this.#refute({ kind: "left", id: record.id, incarnation: record.incarnation });
    else {
      const facts = { id: record.id, incarnation: record.incarnation, accuser: record.id, evidence: 0 };
      this.#refute({ kind: record.status, ...facts });
    }
  }

  /**
   * Sets the incarnation to one more than the greater of the current incarnation and `change.incarnation`,
   * and gossips the updated member record.
   */
  #bumpIncarnation(
    change: Partial<Pick<MemberRecord, "addresses" | "meta" | "status" | "incarnation">>,
  ): void {
    const incarnation = Math.max(this.#self.incarnation, change.incarnation ?? 0) + 1;
    this.#self = { ...this.#self, ...change, incarnation };
    this.#parts.queue.push(this.ownUpdate);
  }

  #suspicionBounds(id: NodeId): SuspicionBounds {
    const { suspicionMult, probeTimeoutMs, suspicionMaxFactor, suspicionConfirmations } = this.#options;
    const n = this.#parts.view.presentCount + 1;
    // No other node confirms the suspicion of a remote member, so several local probes must fail.
    const isRemote = !this.#parts.view.isNeighbour(id);
    const minMs = suspicionTimeoutMs(suspicionMult, n, probeTimeoutMs) * (isRemote ? 2 : 1);
    // Besides the suspect and the first accuser, n - 2 members are left to confirm.
    const confirmationsWanted = isRemote || n - 2 < suspicionConfirmations ? 0 : suspicionConfirmations;
    // Allow time for the suspicion to reach the suspect and for its refutation to return.
    const leewayMs = this.#parts.roundTrips.leewayMs(id);
    return { minMs: minMs + leewayMs, maxMs: minMs * suspicionMaxFactor + leewayMs, confirmationsWanted };
  }
}
