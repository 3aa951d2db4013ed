/**
 * Subscriptions keep members outside the leaf set in a partial view. A subscription works in both directions,
 * whichever side wants it. Each message states all that its sender wants and knows, so the same exchange
 * registers, renews, pushes a record, and repairs a loss or a restart. See L6 in
 * docs/internals/protocols/membership.md.
 */
import { subscribersMax, type MemberRecord } from "../../model/fleet/member.ts";
import type { NodeId } from "../../model/ids.ts";
import type { Instant } from "../machine.ts";
import type { MembershipOptions } from "./options.ts";
import type { ProberParts } from "./prober.ts";
import type { Message, Sender } from "./protocol.ts";
import { digestOf } from "./records.ts";
import { isPresent, type Member } from "./view.ts";

/** The shortest interval between renewals, in probe periods. */
export const RENEWAL_PERIODS = 10;
/** A node with many subscriptions lengthens the interval, so that it handles this many renewals a period. */
const RENEWALS_PER_PERIOD = 10;
/** A silent subscriber is dropped after this many intervals. */
const EXPIRY_INTERVALS = 20;
const LOOKUP_PAUSE_MAX_MS = 30_000;

interface Subscription {
  /** The time until which the other node counts as a subscriber. */
  expiresAt: Instant;
  dueAt: Instant;
  /** Number of requests since the other node last confirmed this node's record. */
  attempts: number;
  /** The digest of this node's record at the other node. */
  digest: number;
  lookupAt: Instant;
  lookups: number;
  /** True once the member has been in the view, or a lookup has completed without it. */
  isResolved: boolean;
}

export class Subscriptions {
  readonly #parts: ProberParts;
  readonly #options: MembershipOptions;
  readonly #all = new Map<NodeId, Subscription>();
  #wanted: ReadonlySet<NodeId> = new Set();
  #pushed: MemberRecord;
  deadline: Instant = Infinity;

  constructor(parts: ProberParts, options: MembershipOptions) {
    this.#parts = parts;
    this.#options = options;
    this.#pushed = parts.memberTable.self;
  }

  has(id: NodeId): boolean {
    return this.#all.has(id);
  }

  isResolved(id: NodeId): boolean {
    return this.#all.get(id)?.isResolved === true;
  }

  /** Replaces the IDs that this node wants. */
  want(ids: readonly NodeId[], now: Instant): void {
    const before = this.#wanted;
    this.#wanted = new Set(ids.filter((id) => id !== this.#parts.memberTable.self.id));
    for (const id of this.#wanted.symmetricDifference(before)) {
      this.#schedule(this.#open(id), now);
      if (this.#parts.view.get(id) === undefined) this.#parts.outbox.event({ kind: "member-pending", id });
    }
  }

  onMessage(from: string, message: Extract<Message, { readonly kind: "subscription" }>, now: Instant): void {
    const { id } = message.from;
    const isAccepted = this.has(id) || (message.isWanted && this.#all.size < subscribersMax);
    if (isAccepted) {
      const subscription = this.#open(id);
      for (const update of message.updates)
        if (update.kind === "alive" && update.record.id === id) this.#admit(update.record, now);
      const member = this.#parts.view.get(id);
      // Over a broken link, the reply reaches a member that counts as dead only once a probe has found a relay.
      if (!message.isReply && (needsPing(member) || member?.record.status === "dead"))
        this.#parts.view.probeNow(id);
      const intervalMs = Math.max(message.intervalMs, this.#intervalMs());
      subscription.expiresAt = message.isWanted ? now + EXPIRY_INTERVALS * intervalMs : -Infinity;
      subscription.digest = message.digest;
      if (!message.isWanted && !this.#wanted.has(id)) this.#close(id);
      else if (message.digest === digestOf(this.#parts.memberTable.self)) {
        subscription.attempts = subscription.lookups = 0;
        // The responder waits longer, so that only one side renews.
        this.#schedule(subscription, now + intervalMs * (message.isReply ? 1 : 1.1));
      } else if (subscription.attempts === 0)
        this.#schedule(subscription, now + this.#options.probeTimeoutMs);
    }
    if (!message.isReply) this.send({ id, address: from }, true, message.digest);
  }

  /** Handles a completed lookup. `record` is undefined if the fleet has no such member. */
  onLocated(id: NodeId, record: MemberRecord | undefined, now: Instant): void {
    const { view, memberTable, outbox } = this.#parts;
    const subscription = this.#all.get(id);
    if (subscription === undefined || memberTable.isBanned(id)) return;
    if (!subscription.isResolved && record === undefined) outbox.event({ kind: "member-pending", id });
    subscription.isResolved = true;
    if (record === undefined) return;
    if (view.get(id) === undefined) this.#schedule(subscription, now);
    this.#admit(record, now);
    if (record.status === "alive") {
      memberTable.apply({ kind: "alive", record }, now);
      view.probeNow(id);
    } else if (!view.isNeighbour(id))
      memberTable.apply(
        { kind: record.status, id, incarnation: record.incarnation, accuser: id, evidence: 0 },
        now,
      );
  }

  /** Looks up a wanted member, with exponential backoff. The member may have new addresses. */
  lookUp(id: NodeId, now: Instant): void {
    const subscription = this.#all.get(id);
    if (subscription === undefined || now < subscription.lookupAt) return;
    if (!this.#wanted.has(id) || this.#parts.view.isNeighbour(id)) return;
    const pauseMs = this.#options.probeIntervalMs * 2 ** subscription.lookups++;
    subscription.lookupAt =
      now + Math.min(pauseMs, subscription.isResolved ? LOOKUP_PAUSE_MAX_MS : this.#intervalMs());
    this.#parts.outbox.push({ kind: "locate", id });
  }

  /** Sends this side's state, with this node's record unless the receiver's copy (`theirs`) is current. */
  send({ id, address }: Sender, isReply: boolean, theirs: number): void {
    const { view, memberTable, datagramSender } = this.#parts;
    const record = view.get(id)?.record;
    const digest = record === undefined ? 0 : digestOf(record);
    const state = { isReply, isWanted: this.#wanted.has(id), digest, intervalMs: this.#intervalMs() };
    if (theirs === digestOf(memberTable.self))
      datagramSender.send(address, id, { kind: "subscription", ...state });
    else datagramSender.sendWithSelf(address, id, { kind: "subscription", ...state });
  }

  /** Renews the subscriptions that are due, and pushes a change of this node's record to the whole view. */
  tick(now: Instant): void {
    const { view, memberTable, datagramSender } = this.#parts;
    const { self } = memberTable;
    const hasChanged = this.#pushed !== self;
    if (now < this.deadline && !hasChanged) return;
    this.#pushed = self;
    this.deadline = Infinity;
    if (hasChanged)
      for (const { id, address } of view.neighbours().filter(isPresent).map(senderOf))
        if (!this.has(id)) datagramSender.sendWithSelf(address, id, { kind: "gossip" });
    for (const [id, subscription] of this.#all) {
      if (hasChanged || now >= subscription.dueAt) this.#renew(id, subscription, now);
      else this.#schedule(subscription, subscription.dueAt);
    }
  }

  #renew(id: NodeId, subscription: Subscription, now: Instant): void {
    const { view, memberTable, roundTrips } = this.#parts;
    if (memberTable.isBanned(id)) return this.#close(id);
    const member = view.get(id);
    const isOver = !this.#wanted.has(id) && now >= subscription.expiresAt;
    if (member !== undefined) this.send(senderOf(member), isOver, subscription.digest);
    if (isOver) return this.#close(id);
    const isOverdue = subscription.attempts > 0 && now >= subscription.dueAt;
    if (member === undefined || isOverdue) this.lookUp(id, now);
    if (member !== undefined) {
      subscription.isResolved = true;
      if (needsPing(member) || (isOverdue && isPresent(member))) view.probeNow(id);
    }
    // A push must not postpone the probe of a silent member.
    if (subscription.attempts > 0 && !isOverdue) return this.#schedule(subscription, subscription.dueAt);
    const retryMs = this.#options.probeTimeoutMs * 2 ** subscription.attempts++ + roundTrips.leewayMs(id);
    this.#schedule(subscription, now + Math.min(retryMs, this.#intervalMs()));
  }

  #admit(record: MemberRecord, now: Instant): void {
    const { view, memberTable } = this.#parts;
    if (view.get(record.id) !== undefined) return;
    memberTable.admit(record, true, now);
    view.probeNow(record.id);
    this.#open(record.id).attempts = 0;
  }

  #open(id: NodeId): Subscription {
    const known = this.#all.get(id);
    if (known !== undefined) return known;
    const times = { expiresAt: -Infinity, dueAt: Infinity, lookupAt: -Infinity };
    const subscription = { ...times, attempts: 0, digest: 0, lookups: 0, isResolved: false };
    this.#all.set(id, subscription);
    return subscription;
  }

  #close(id: NodeId): void {
    this.#all.delete(id);
    const member = this.#parts.view.get(id);
    if (member?.isRemote === true) this.#parts.memberTable.remove(member, "member-out-of-view");
  }

  #schedule(subscription: Subscription, at: Instant): void {
    subscription.dueAt = at;
    this.deadline = Math.min(this.deadline, at);
  }

  #intervalMs(): number {
    const periods = Math.max(RENEWAL_PERIODS, this.#all.size / RENEWALS_PER_PERIOD);
    return Math.ceil(periods * this.#options.probeIntervalMs);
  }
}

/** Only pings measure the round trip, and show that a broken link works again. */
function needsPing(member: Member | undefined): boolean {
  return (
    member?.record.status === "alive" &&
    (member.detour !== undefined || member.roundTrip?.provenMs === undefined)
  );
}

export function senderOf({ record }: Member): Sender {
  return { id: record.id, address: record.addresses[0] ?? "" };
}
