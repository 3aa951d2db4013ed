/**
 * Fleet membership: SWIM (Das, Gupta, Motivala 2002) with Lifeguard's local health awareness, dynamic
 * suspicion timeouts and buddy system (Dadgar, Phillips, Currey 2018).
 *
 * A member is a node of the fleet. Each node probes one member per period. Updates are piggybacked on probes
 * and also gossiped separately, and nodes periodically exchange their full state (push/pull). Every node thus
 * knows all others, at a constant cost per node. docs/internals/protocols/membership.md lists the messages,
 * the invariants and the deviations from the papers.
 */
import { unreachable } from "../../model/assert.ts";
import type { NodeId } from "../../model/ids.ts";
import type { MemberMeta, MemberRecord } from "../../model/fleet/member.ts";
import { byId } from "../../model/fleet/ring.ts";
import type { Instant, Machine } from "../machine.ts";
import type { Rng } from "../rng.ts";
import { Awareness } from "./awareness.ts";
import { BroadcastQueue } from "./broadcast-queue.ts";
import { LostMembers } from "./lost-members.ts";
import { DatagramSender } from "./datagram-sender.ts";
import type { MembershipOptions } from "./options.ts";
import { PacketLoss } from "./packet-loss.ts";
import { PartialView } from "./partial-view.ts";
import { Prober } from "./prober.ts";
import { Outbox, type MembershipEffect, type MembershipInput, type Message } from "./protocol.ts";
import { MemberTable } from "./member-table.ts";
import { RoundTrips } from "./round-trips.ts";
import { pushPullIntervalMs } from "./timing.ts";
import { isCutOff, isPresent, View } from "./view.ts";

/**
 * Minimum interval between unscheduled push/pull exchanges. A datagram from an unknown or returning member
 * triggers such an exchange.
 */
const EXTRA_PUSH_PULL_MS = 100;

/** The local node's identity and its RNG. */
export interface LocalMember {
  readonly id: NodeId;
  readonly name: string;
  readonly addresses: readonly string[];
  readonly meta: MemberMeta;
  readonly rng: Rng;
}

/**
 * From this fleet size on, membership changes trigger no early push/pull, because the full state is too large
 * to exchange that often.
 */
const SETTLE_MEMBERS = 32;

type Phase = "idle" | "running" | "leaving" | "left";

export class MembershipMachine implements Machine<MembershipInput, MembershipEffect> {
  readonly #options: MembershipOptions;
  readonly #packetLoss: PacketLoss;
  readonly #rng: Rng;
  readonly #outbox = new Outbox();
  readonly #queue: BroadcastQueue = new BroadcastQueue((update) => this.#partial?.isNew(update) ?? true);
  readonly #awareness: Awareness;
  readonly #view: View;
  readonly #roundTrips: RoundTrips;
  readonly #memberTable: MemberTable;
  readonly #datagramSender: DatagramSender;
  readonly #prober: Prober;
  readonly #lost: LostMembers;
  readonly #partial: PartialView | undefined;
  readonly #seeds = new Set<string>();
  #phase: Phase = "idle";
  #gossipAt: Instant = -Infinity;
  #pushPullAt: Instant = 0;
  #extraPushPullAt: Instant = -Infinity;
  #reconnectAt: Instant = 0;
  #joinAt: Instant = 0;
  #leftBy: Instant = 0;

  /** Cached result of `deadline`, valid until the next step. Both the driver and the next step read it. */
  #due: { readonly at: Instant | undefined } | undefined;

  /**
   * A restarted node needs no stored state. The node starts at incarnation 0, and raises its incarnation on
   * learning that other members remember a higher one.
   */
  constructor(local: LocalMember, options: MembershipOptions) {
    const { rng, ...facts } = local;
    const self: MemberRecord = { ...facts, incarnation: 0, status: "alive" };
    this.#options = options;
    this.#rng = rng;
    this.#awareness = new Awareness(options.awarenessMax);
    this.#view = new View(rng);
    this.#roundTrips = new RoundTrips(this.#view, options.pingTimeoutMs, () => this.self);
    this.#packetLoss = new PacketLoss(this.#view);
    const shared = {
      view: this.#view,
      queue: this.#queue,
      outbox: this.#outbox,
      roundTrips: this.#roundTrips,
    };
    this.#lost = new LostMembers(options.lostIntervalMs);
    this.#memberTable = new MemberTable(
      { ...shared, awareness: this.#awareness, lost: this.#lost, rng },
      options,
      self,
    );
    this.#datagramSender = new DatagramSender({ ...shared, memberTable: this.#memberTable }, options);
    const parts = {
      ...shared,
      memberTable: this.#memberTable,
      awareness: this.#awareness,
      datagramSender: this.#datagramSender,
      packetLoss: this.#packetLoss,
      rng,
    };
    this.#prober = new Prober(parts, options);
    this.#partial = options.viewSize === undefined ? undefined : new PartialView(parts, options);
  }

  /** The local node's member record, as gossiped to other members. */
  get self(): MemberRecord {
    return this.#memberTable.self;
  }

  /**
   * With this many other members or more, membership changes trigger no early push/pull, because the full
   * state is too large to exchange that often.
   */
  get healthScore(): number {
    return this.#awareness.score;
  }

  /** Returns all known members sorted by ID, including this node and members that are dead or have left. */
  members(): MemberRecord[] {
    const others = Array.from(this.#view.all(), ({ record }) => record);
    return [this.self, ...others].sort(byId);
  }

  /** Returns `members` without those that only a subscription keeps. */
  leafSet(): MemberRecord[] {
    return [this.self, ...this.#view.neighbours().map(({ record }) => record)].sort(byId);
  }

  /** Rises with each change of `members` or `leafSet`, apart from changes of `self`. */
  get version(): number {
    return this.#view.version;
  }

  /** False until a node with a partial view has found its true neighbours. */
  get hasConverged(): boolean {
    return this.#partial?.leafSet.hasConverged ?? true;
  }

  /** Returns whether a member with this ID would be a neighbour. */
  covers(id: NodeId): boolean {
    return this.#partial?.leafSet.covers(id) ?? true;
  }

  /** Returns whether a partial view has no subscription to or from a member. */
  isUnsubscribed(id: NodeId): boolean {
    return this.#partial?.subscriptions.has(id) === false;
  }

  /** Returns whether a subscribed ID still awaits a completed lookup. */
  isPending(id: NodeId): boolean {
    if (this.member(id) !== undefined || this.#memberTable.isBanned(id)) return false;
    return this.#partial?.subscriptions.isResolved(id) === false;
  }

  member(id: NodeId): MemberRecord | undefined {
    return id === this.self.id ? this.self : this.#view.get(id)?.record;
  }

  /**
   * Returns the extra time to wait for a distant member, on top of LAN timeouts, based on measured round-trip
   * times. Without `id`, returns the value for the farthest member.
   */
  leewayMs(id?: NodeId): number {
    return this.#roundTrips.leewayMs(id);
  }

  /** The event `packet-loss-changed` reports changes of the verdict. */
  get packetLoss(): Pick<PacketLoss, "verdict" | "percent"> {
    return this.#packetLoss;
  }

  minRoundTripMs(id: NodeId): number | undefined {
    return this.#view.get(id)?.minRoundTripMs;
  }

  /**
   * Returns whether `id` is reachable only through other members. The events `member-cut-off` and
   * `member-reached` report changes.
   */
  isCutOff(id: NodeId): boolean {
    const member = this.#view.get(id);
    return member !== undefined && isCutOff(member);
  }

  /**
   * Returns a member that can relay to `id`. Undefined if `id` is directly reachable or no relay is known.
   */
  relayFor(id: NodeId): MemberRecord | undefined {
    const member = this.#view.get(id);
    if (member?.detour === undefined || !isCutOff(member)) return undefined;
    const relay = this.#view.get(member.detour.through)?.record;
    return relay?.status === "alive" ? relay : undefined;
  }

  step(input: MembershipInput, now: Instant): readonly MembershipEffect[] {
    this.#detectLocalPause(now);
    this.#due = undefined;
    this.#handleInput(input, now);
    if (this.#phase !== "idle") this.#tick(now);
    return this.#outbox.take();
  }

  deadline(): Instant | undefined {
    this.#due ??= { at: this.#nextDeadline() };
    return this.#due.at;
  }

  #nextDeadline(): Instant | undefined {
    if (this.#phase === "idle" || this.#phase === "left") return undefined;
    const hasPresent = this.#view.presentCount > 0;
    const earliest = Math.min(
      this.#queue.size > 0 && hasPresent ? this.#gossipAt : Infinity,
      this.#phase === "leaving" ? this.#leftBy : Infinity,
      this.#phase === "running" ? this.#runningDeadline() : Infinity,
    );
    return earliest === Infinity ? undefined : earliest;
  }

  #runningDeadline(): Instant {
    return Math.min(
      this.#prober.deadline() ?? Infinity,
      this.#memberTable.deadline() ?? Infinity,
      this.#view.presentCount > 0 ? this.#pushPullAt : Infinity,
      this.#memberTable.hasDead ? this.#reconnectAt : Infinity,
      this.#lost.deadline() ?? Infinity,
      this.#partial?.deadline() ?? Infinity,
      this.#seeds.size > 0 ? this.#joinAt : Infinity,
    );
  }

  #handleInput(input: MembershipInput, now: Instant): void {
    switch (input.kind) {
      case "timeout":
        return;
      case "start":
        return this.#start(now);
      case "join":
        for (const address of input.addresses) {
          if (!this.self.addresses.includes(address)) this.#seeds.add(address);
        }
        this.#joinAt = now;
        return;
      case "remember":
        for (const { id, address } of input.members) this.#memberTable.markLost(id, address, now);
        // The subscribers among these members register again at once.
        for (const member of input.members) this.#partial?.subscriptions.send(member, false, 0);
        return;
      case "await-restart":
        if (this.member(input.member.id) !== undefined || this.#memberTable.isBanned(input.member.id)) return;
        return this.#memberTable.admit({ ...input.member, status: "suspect" }, false, now);
      case "shut-out":
        for (const id of input.ids) this.#memberTable.ban(id, now);
        return;
      case "leave":
        if (this.#phase !== "running") return;
        this.#phase = "leaving";
        this.#leftBy = now + this.#options.leaveTimeoutMs;
        this.#seeds.clear();
        this.#memberTable.announceLeave();
        return this.#partial?.subscriptions.tick(now);
      case "update-meta":
        return this.#memberTable.announceMeta(input.meta);
      case "update-addresses":
        return this.#memberTable.announceAddresses(input.addresses, input.meta);
      case "datagram":
        return this.#handleDatagram(input.from, input.message, now);
      case "push-pull-request":
      case "push-pull-response":
        return this.#handleState(input, now);
      case "stream-probe-result":
        return this.#prober.onStreamProbeResult(input.member, input.outcome, now);
      default:
        return this.#partial?.handle(input, now);
    }
  }

  #start(now: Instant): void {
    if (this.#phase === "running") return;
    if (this.#phase !== "idle") this.#memberTable.announceReturn();
    this.#phase = "running";
    this.#prober.start(now);
    this.#schedulePushPull(now);
    // Preloaded nodes start at one instant, but stand for a fleet whose exchanges are spread over time.
    if (this.#partial?.leafSet.hasConverged) this.#pushPullAt -= (this.#pushPullAt - now) * this.#rng.next();
    this.#reconnectAt = now + this.#options.reconnectIntervalMs;
  }

  /**
   * Detects a pause of this process, and extends the probe and suspicion timers, so that the pause does not
   * make other members look dead. Lifeguard has no such rule (invariant M6 in
   * docs/internals/protocols/membership.md).
   */
  #detectLocalPause(now: Instant): void {
    const deadline = this.deadline();
    if (deadline === undefined || now - deadline <= this.#options.lateWakeMs) return;
    const lateMs = now - deadline;
    this.#awareness.adjust(1);
    this.#memberTable.extendSuspicions(lateMs);
    this.#prober.restart(now);
    this.#outbox.event({ kind: "self-paused", lateMs });
  }

  #handleDatagram(from: string, message: Message, now: Instant): void {
    if (message.from.id === this.self.id) {
      this.#outbox.event({
        kind: "message-rejected",
        from,
        reason: "the message has this node's ID as its sender",
      });
      return;
    }
    if (this.#memberTable.isBanned(message.from.id)) {
      this.#outbox.event({ kind: "message-rejected", from, reason: "the sender was removed from the fleet" });
      return;
    }
    // Apply the updates first, so that the ack already carries any refutation.
    for (const update of message.updates) {
      const hasReturned = this.#memberTable.apply(update, now);
      if (hasReturned && update.kind === "alive" && update.record.id === message.from.id) {
        this.#extraPushPull(message.from.address, message.from.id, now);
      }
    }
    this.#partial?.onDatagram(from, message, now);
    const { id, address } = message.from;
    if (!this.#view.isNeighbour(id) && this.#phase === "running") {
      if (this.#partial?.leafSet.isRepairing !== true) this.#extraPushPull(address, id, now);
      const isOutside = message.kind === "ack" && !this.covers(id) && this.#view.get(id) === undefined;
      if (isOutside && this.#lost.drop(id)) this.#outbox.event({ kind: "member-given-up", id });
    }
    this.#handleBody(from, message, now);
  }

  #handleBody(from: string, message: Message, now: Instant): void {
    switch (message.kind) {
      case "ping":
        if (message.target !== this.self.id) {
          this.#outbox.event({
            kind: "message-rejected",
            from,
            reason: "the ping is addressed to another member",
          });
          return;
        }
        this.#datagramSender.send(from, message.from.id, { kind: "ack", sequence: message.sequence });
        return this.#prober.alignNextProbe(message.from.id, now);
      case "ack":
        return this.#prober.onAck(message.sequence, message.from.id, now);
      case "nack":
        return this.#prober.onNack(message.sequence);
      case "ping-req":
        return this.#prober.onPingRequest(message, { id: message.from.id, address: from }, now);
      case "gossip":
      case "subscription":
      case "subscribers":
        return;
      default:
        return unreachable(message);
    }
  }

  #handleState(
    input: Extract<MembershipInput, { readonly kind: "push-pull-request" | "push-pull-response" }>,
    now: Instant,
  ): void {
    if (input.state.from.id === this.self.id) {
      const { address } = input.state.from;
      this.#outbox.event({
        kind: "message-rejected",
        from: address,
        reason: "the message has this node's ID as its sender",
      });
    } else {
      if (this.#partial === undefined)
        this.#datagramSender.notify(this.#memberTable.applyState(input.state, now));
      else this.#partial.merge(input.state, now);
      if (input.kind === "push-pull-response") {
        this.#seeds.clear();
        this.#partial?.leafSet.onResponse(input.state.from.id);
      }
    }
    if (input.kind === "push-pull-request") {
      const state = this.#partial?.leafSet.response(input.state, now) ?? this.#memberTable.fullState(now);
      this.#outbox.push({ kind: "push-pull-reply", requestId: input.requestId, state });
    }
  }

  #tick(now: Instant): void {
    if (this.#phase === "running") {
      this.#prober.tick(now);
      this.#memberTable.expire(now);
      this.#partial?.tick(now);
      this.#prober.beginRequested(now);
      this.#join(now);
      this.#exchangeState(now);
      this.#reconnect(now);
      this.#pingLost(now);
      this.#scheduleEarlyPushPull(now);
    }
    this.#gossip(now);
    if (
      this.#phase === "leaving" &&
      (now >= this.#leftBy || this.#queue.size === 0 || this.#view.presentCount === 0)
    ) {
      this.#phase = "left";
      this.#outbox.event({ kind: "self-left" });
    }
  }

  #gossip(now: Instant): void {
    if (this.#queue.size === 0 || now < this.#gossipAt || this.#view.presentCount === 0) return;
    this.#gossipAt = now + this.#options.gossipIntervalMs;
    for (const { record } of this.#view.sample(this.#options.gossipFanout, isPresent)) {
      this.#datagramSender.send(record.addresses[0] ?? "", record.id, { kind: "gossip" });
    }
  }

  #join(now: Instant): void {
    if (this.#seeds.size === 0 || now < this.#joinAt) return;
    this.#joinAt = now + this.#options.joinRetryMs;
    for (const address of this.#seeds) this.#pushPull(address, undefined, now);
  }

  #exchangeState(now: Instant): void {
    if (now < this.#pushPullAt || this.#view.presentCount === 0) return;
    this.#schedulePushPull(now);
    const [member] = this.#view.sample(1, ({ record }) => record.status === "alive");
    if (member !== undefined) this.#pushPull(member.record.addresses[0] ?? "", member.record.id, now);
  }

  /**
   * Schedules an early push/pull after a membership change in a small fleet, for nodes that missed the
   * gossip. SWIM has no such rule.
   */
  #scheduleEarlyPushPull(now: Instant): void {
    if (!this.#memberTable.takeChurnFlag() || this.#view.presentCount >= SETTLE_MEMBERS) return;
    const soon = now + this.#options.settleMs * (0.5 + this.#rng.next());
    this.#pushPullAt = Math.min(this.#pushPullAt, soon);
  }

  #schedulePushPull(now: Instant): void {
    const intervalMs = pushPullIntervalMs(this.#options.pushPullIntervalMs, this.#view.presentCount + 1);
    this.#pushPullAt = now + intervalMs * (0.75 + this.#rng.next() / 2);
  }

  #reconnect(now: Instant): void {
    if (now < this.#reconnectAt || !this.#memberTable.hasDead) return;
    this.#reconnectAt = now + this.#options.reconnectIntervalMs;
    const [member] = this.#view.sample(1, ({ record }) => record.status === "dead");
    if (member === undefined) return;
    const { addresses, id } = member.record;
    this.#prober.pingWithoutProbe(addresses[this.#rng.int(addresses.length)] ?? "", id, now);
  }

  /**
   * Pings one member that was dropped from the member list after being dead for a long time. If the pinged
   * node is alive, it has dropped the local node too. A ping from an unknown sender makes the pinged node
   * start a push/pull, which merges both sides of the partition.
   */
  #pingLost(now: Instant): void {
    const lost = this.#lost.due(now, (id) => this.#view.get(id) !== undefined);
    if (lost !== undefined) this.#prober.pingWithoutProbe(lost.address, lost.id, now);
  }

  #extraPushPull(address: string, member: NodeId, now: Instant): void {
    if (now < this.#extraPushPullAt || !this.covers(member)) return;
    this.#extraPushPullAt = now + EXTRA_PUSH_PULL_MS;
    this.#pushPull(address, member, now);
  }

  #pushPull(to: string, member: NodeId | undefined, now: Instant): void {
    const state = this.#partial?.leafSet.request() ?? this.#memberTable.fullState(now);
    this.#outbox.push({ kind: "push-pull", to, member, state });
  }
}
