/**
 * The driver of the membership state machine. The driver sends datagrams, full-state exchanges and stream
 * probes over the transport, and keeps a small cache on disk so that a restarted node finds its fleet again.
 * In this file, a member is a node of the fleet.
 *
 * Membership has its own turn, so that a slow disk cannot make this node look dead.
 */
import type { Instant } from "../../../core/machine.ts";
import { createRng } from "../../../core/rng.ts";
import { MembershipMachine } from "../../../core/membership/machine.ts";
import type {
  FullState,
  MembershipEffect,
  MembershipEvent,
  MembershipInput,
  Message,
} from "../../../core/membership/protocol.ts";
import type { MembershipOptions } from "../../../core/membership/options.ts";
import type { NodeId } from "../../../model/ids.ts";
import { isRestarting, type MemberMeta, type MemberRecord } from "../../../model/fleet/member.ts";
import { isRelayed } from "../../../model/fleet/relayed-address.ts";
import { ringDistance } from "../../../model/fleet/ring.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { Logger } from "../../../ports/logger.ts";
import type { Store } from "../../../ports/store.ts";
import {
  datagramBytesMax,
  TransportError,
  type Address,
  type PeerAddress,
  type Transport,
} from "../../../ports/transport.ts";
import { decodeAs, encode } from "../../../wire/encoding/codec.ts";
import { decodeMembership, encodeMembership } from "../../../wire/membership/datagram.ts";
import { fullStateSchema } from "../../../wire/membership/messages.ts";
import type { Located } from "../discovery/discovery.ts";
import { Deaths } from "./deaths.ts";
import { FormerAddresses } from "./former-addresses.ts";
import { memberLists, type MemberLists } from "./member-lists.ts";
import { SubscribedIds } from "./subscribed-ids.ts";
import { isDropped, MemberCache } from "./member-cache.ts";
import { logMembership } from "./membership-log.ts";
import { Newcomer } from "./newcomer.ts";
import { Outdated } from "./outdated.ts";
import { OwnRecord, type OwnRecordPorts } from "./own-record.ts";
import { Refusal } from "./refusal.ts";
import { MachineLane } from "../../turn/machine-lane.ts";
import { Turn } from "../../turn/turn.ts";
import { Rejections } from "../../peers/rejections.ts";

export const pushPullMethod = "membership.push-pull";
/** The channel for datagrams that travel as posts. */
export const datagramChannel = "membership.datagram";
const pushPullOptions = { timeoutMs: 1_000 };
/**
 * Maximum number of remembered nodes. It equals the most nodes that a full-state exchange or a key rotation
 * can list.
 */
const knownNodesMax = 8_192;
/** A node that reaches no member within this time after its start assumes that all others are down. */
const searchMs = 10_000;

export interface MembershipPorts extends Pick<OwnRecordPorts, "machineAddresses"> {
  readonly transport: Transport;
  /** Like `transport`, but relays around broken links. */
  readonly relayTransport?: Pick<Transport, "post">;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly store: Store;
  /** Looks up a member outside the view. Only a partial view needs this port. */
  readonly locate?: (id: NodeId) => Promise<Located>;
}

export interface MemberOptions {
  readonly id: NodeId;
  readonly name: string;
  readonly addresses: readonly Address[];
  readonly meta: MemberMeta;
  readonly seed: number;
  readonly membership: MembershipOptions;
  /**
   * Multiplier for the failure detector's timeouts on slow machines. The factor also extends RPC timeouts,
   * because such machines are slow to respond to RPCs too.
   */
  readonly failureTimeoutFactor?: number | undefined;
  readonly viewSize?: number | undefined;
}

/**
 * Extra RPC timeout for each unit by which `failureTimeoutFactor` exceeds 1. The shortest RPC timeouts are
 * also 400 ms, so a factor of 2 doubles them.
 */
const leewayPerFactorMs = 400;

export type MembershipListener = (event: MembershipEvent) => void;

export class Membership {
  readonly deaths: Deaths;
  readonly former: FormerAddresses;
  readonly newcomer: Newcomer;
  readonly outdated: Outdated;
  readonly own: OwnRecord;
  readonly rejections: Rejections;
  readonly refusal = new Refusal();
  readonly subscribed: SubscribedIds;
  /** The number of events so far, for callers that cache a result. */
  eventCount = 0;
  readonly #isPartial: boolean;
  readonly #lists: MemberLists;
  readonly #ports: MembershipPorts;
  readonly #options: MemberOptions;
  readonly #machine: MembershipMachine;
  readonly #turn: Turn;
  readonly #lane: MachineLane<MembershipInput, MembershipEffect>;
  readonly #listeners: MembershipListener[] = [];
  /** The node ID at each join address, learned from an invite or from the cache. */
  readonly #seeds = new Map<Address, NodeId>();
  readonly #replies = new Map<number, (state: FullState) => void>();
  #nextRequest = 1;
  /** Members known from an earlier agent run. */
  readonly #remembered = new Map<NodeId, MemberRecord>();
  /**
   * The last records of the members that may come back: the members in the on-disk cache, and those that have
   * left since this node started.
   */
  readonly #met = new Map<NodeId, MemberRecord>();
  readonly #lastDatagramAt = new Map<NodeId, Instant>();
  readonly #cache: MemberCache;
  readonly #banned = new Set<NodeId>();
  #startedAt = 0;
  #isJoining = false;
  #isResumed = false;
  #hasMet = false;
  readonly #leftWaiters: (() => void)[] = [];
  #cancelWarning = (): void => {};

  constructor(ports: MembershipPorts, options: MemberOptions) {
    this.#ports = ports;
    this.#options = options;
    const { id, name, addresses, meta, viewSize } = options;
    this.#isPartial = viewSize !== undefined;
    const local = { id, name, addresses, meta, rng: createRng(options.seed) };
    const machine = (this.#machine = new MembershipMachine(local, { ...options.membership, viewSize }));
    this.deaths = new Deaths(ports.clock);
    this.#cache = new MemberCache(ports);
    this.rejections = new Rejections({
      ...ports,
      nameOf: (peer) =>
        this.members().find(({ id, addresses }) => id === peer || addresses.includes(peer))?.name,
    });
    this.outdated = new Outdated({ ...ports, record: (id) => this.#machine.member(id) }, options.id);
    this.newcomer = new Newcomer({
      ...ports,
      remembered: this.#remembered,
      viewSize,
      others: () => this.allKnownMembers().filter(({ id }) => id !== options.id),
      // With a partial view, directory records come only from the leaf set.
      neighbours: () =>
        (this.#isPartial ? this.leafSet() : this.allKnownMembers()).filter(({ id }) => id !== options.id),
    });
    this.former = new FormerAddresses({
      ...ports,
      members: () => this.members(),
      join: (peer) => this.join([peer], []),
    });
    this.#turn = new Turn(ports);
    this.#lane = new MachineLane(
      { turn: this.#turn, clock: ports.clock },
      {
        machine: this.#machine,
        timeout: { kind: "timeout" },
        work: (effect) => ({ kind: "do", run: () => this.#runEffect(effect) }),
      },
    );
    const feed = (input: MembershipInput): void => this.#lane.feed(input);
    this.own = new OwnRecord({ ...ports, turn: this.#turn, feed }, options);
    const known = { machine, remembered: this.#remembered, rememberedStatus: () => this.#rememberedStatus() };
    this.#lists = memberLists({ ...known, outdated: this.outdated });
    this.subscribed = new SubscribedIds({ ...ports, ...known, feed });
  }

  start(): void {
    this.#startedAt = this.#ports.clock.now();
    this.#lane.feed({ kind: "start" });
    this.own.start();
  }

  /**
   * Joins through any of `seeds`, or through any fleet member at one of the addresses in `places`. Retries
   * until a member responds.
   */
  join(seeds: readonly PeerAddress[], places: readonly Address[]): void {
    const others = seeds.filter(({ id }) => id !== this.#options.id);
    // A node may have cached thousands of subscribers. Most of them get only a datagram.
    const called = others.slice(0, this.#options.viewSize);
    for (const { id, addresses } of called) for (const address of addresses) this.#seeds.set(address, id);
    const elsewhere = places.filter((address) => !this.#options.addresses.includes(address));
    const addresses = [...new Set([...this.#seeds.keys(), ...elsewhere])];
    if (addresses.length === 0) return;
    this.#isJoining = true;
    this.#lane.feed({ kind: "join", addresses });
    const members = others.map(({ id, addresses: [address = ""] }) => ({ id, address }));
    // The core keeps only the end of a long list, so the nearest members go last.
    this.#lane.feed({ kind: "remember", members: this.#isPartial ? members.reverse() : members });
  }

  /** Loads the members that an earlier agent run cached (`written`), and joins the fleet through them. */
  async resume(
    written: readonly MemberRecord[],
    seeds: readonly PeerAddress[],
    places: readonly Address[],
  ): Promise<void> {
    await this.newcomer.start(written.length === 0 && seeds.length + places.length > 0, seeds.length > 0);
    const members = written.filter(({ id }) => !this.#banned.has(id));
    for (const member of members) {
      if (!isDropped(member)) this.#remembered.set(member.id, member);
      this.#met.set(member.id, member);
    }
    this.#cache.markDroppedAt(this.#startedAt + this.#options.membership.forgetAfterMs, () =>
      [...this.#remembered.values()].filter(({ id }) => this.#met.has(id)),
    );
    const distanceTo = ({ id }: MemberRecord): bigint => ringDistance(id, this.#options.id);
    if (this.#isPartial) members.sort((a, b) => Number(distanceTo(a) - distanceTo(b)));
    this.join([...seeds, ...members], places);
    if (!this.#isPartial) for (const member of members.filter(isRestarting)) void this.#awaitRestart(member);
    this.#isResumed = true;
    if (places.length > 0) this.#warnIfJoinFails(places);
    await this.former.start();
  }

  /** Gives a cached member the grace period of its planned restart, if only its machine responds. */
  async #awaitRestart(member: MemberRecord): Promise<void> {
    const outcome = await this.#ports.transport.probe(member, pushPullOptions);
    if (outcome === "refused" || outcome === "accepted") this.#lane.feed({ kind: "await-restart", member });
  }

  /**
   * Logs a warning if the join fails, because the user otherwise sees the node run alone without explanation.
   */
  #warnIfJoinFails(places: readonly Address[]): void {
    const { clock, logger } = this.#ports;
    this.#cancelWarning = clock.at(clock.now() + searchMs, () => {
      if (!this.#hasMet)
        logger.warn("no member of this node's fleet responds at the join addresses", {
          addresses: places.join(", "),
        });
    });
  }

  /**
   * Announces that this node leaves the fleet. Resolves once the announcement has been gossiped often enough.
   */
  async leave(): Promise<void> {
    await new Promise<void>((resolve) => {
      this.#leftWaiters.push(resolve);
      this.#lane.feed({ kind: "leave" });
    });
  }

  /**
   * True if this node belongs to a fleet but has reached no member since it started, or has not found its true
   * leaf set yet. Becomes false after `searchMs` at the latest.
   */
  get isSearching(): boolean {
    const hasFound = this.#hasMet && this.#machine.hasConverged;
    return this.#isJoining && !hasFound && this.#isWithinSearchTime;
  }

  /** Compares with the sum, as timers do. At that instant, the elapsed time can round to less than `searchMs`. */
  get #isWithinSearchTime(): boolean {
    return this.#ports.clock.now() < this.#startedAt + searchMs;
  }

  /** True once the search for members after a start is over. */
  get isSettled(): boolean {
    return this.#isResumed && !this.isSearching;
  }

  /**
   * Returns all members, plus the cached members from an earlier agent run that gossip has not mentioned
   * since. After a fleet-wide power failure, only the cache shows which machines did not come back.
   */
  allKnownMembers(): readonly MemberRecord[] {
    return this.#lists.known();
  }

  /** Returns this node and its neighbours of any status, sorted by ID. Cached-only members count as dead. */
  leafSet(): readonly MemberRecord[] {
    return this.#lists.leafSet();
  }

  /** Offers members to the leaf set: the result of a lookup of this node's own ID. */
  introduce(members: readonly MemberRecord[]): void {
    this.#lane.feed({ kind: "introduce", members });
  }

  /** Reports that a call to a member got no response. */
  callFailed(id: NodeId): void {
    if (this.#isPartial) this.#lane.feed({ kind: "call-failed", id });
  }

  /** Returns whether an event concerns only a member of a partial view that this node does not work with. */
  canWait(event: MembershipEvent): boolean {
    return "member" in event && this.isSettled && this.#machine.isUnsubscribed(event.member.id);
  }

  #rememberedStatus(): "suspect" | "dead" | undefined {
    const waitedMs = this.#ports.clock.now() - this.#startedAt;
    if (waitedMs > this.#options.membership.forgetAfterMs) return undefined;
    return this.#isWithinSearchTime ? "suspect" : "dead";
  }

  /**
   * The time at which cached members that gossip has not mentioned start to count as dead. No membership
   * event is emitted at that time.
   */
  get cachedMembersDeadAt(): Instant {
    return this.#isWithinSearchTime && this.#remembered.size > 0 ? this.#startedAt + searchMs : Infinity;
  }

  /** Returns one member from `allKnownMembers`. */
  remembered(id: NodeId): MemberRecord | undefined {
    return this.#lists.known().find((member) => member.id === id);
  }

  /** Excludes these nodes from membership permanently, even if gossip or the member cache lists them. */
  ban(ids: readonly NodeId[]): void {
    for (const id of ids) {
      this.#banned.add(id);
      this.#remembered.delete(id);
      this.#met.delete(id);
      for (const [address, seed] of this.#seeds) if (seed === id) this.#seeds.delete(address);
      this.#forget(id);
    }
    this.#lane.feed({ kind: "shut-out", ids });
  }

  /** Returns all nodes that may come back, including those that gossip has dropped. */
  knownNodes(): readonly MemberRecord[] {
    const listed = this.allKnownMembers().map((member) => [member.id, member] as const);
    return [...new Map([...this.#met, ...listed]).values()];
  }

  close(): void {
    this.#cancelWarning();
    this.own.close();
    this.#cache.close();
    this.newcomer.close();
    this.former.close();
    this.#lane.close();
  }

  listen(listener: MembershipListener): void {
    this.#listeners.push(listener);
  }

  /** Returns all known members, including this node. */
  members(): readonly MemberRecord[] {
    return this.#lists.members();
  }

  member(id: NodeId): MemberRecord | undefined {
    return this.#lists.members().find((member) => member.id === id);
  }

  /**
   * Returns one member's gossip record. Unlike `member`, does not disambiguate duplicate names.
   */
  record(id: NodeId): MemberRecord | undefined {
    return this.outdated.counted(this.#machine.member(id));
  }

  /** Returns the time of the last datagram received directly from the node. */
  lastDatagramAt(id: NodeId): Instant | undefined {
    return this.#lastDatagramAt.get(id);
  }

  /** Returns a node's addresses, unless the node is unknown or its release is too old for this fleet. */
  peer(id: NodeId): PeerAddress | undefined {
    const member = this.#machine.member(id);
    return member === undefined || this.outdated.has(id) ? undefined : { id, addresses: member.addresses };
  }

  /** Returns a relay node, if this node cannot reach `id` directly. */
  through(id: NodeId): PeerAddress | undefined {
    return this.#machine.relayFor(id);
  }

  /**
   * Returns the time to add to RPC timeouts for a member on a high-latency link. Without `id`, returns the
   * time for the most distant member.
   */
  leewayMs(id?: NodeId): number {
    const { failureTimeoutFactor = 1 } = this.#options;
    return this.#machine.leewayMs(id) + (failureTimeoutFactor - 1) * leewayPerFactorMs;
  }

  /** Returns the shortest round trip to a member so far. */
  minRoundTripMs(id: NodeId): number | undefined {
    return this.#machine.minRoundTripMs(id);
  }

  /** Returns true if other nodes reach the member but this node does not. */
  isCutOff(id: NodeId): boolean {
    return this.#machine.isCutOff(id);
  }

  get packetLoss(): MembershipMachine["packetLoss"] {
    return this.#machine.packetLoss;
  }

  /** `source` is undefined for a datagram that arrived as a post. */
  receiveDatagram(source: Address | undefined, payload: Uint8Array): void {
    // When the queue is full, drop the new datagram, as a full socket buffer would.
    if (this.#turn.isFull) return;
    let message: Message;
    try {
      message = decodeMembership(payload);
    } catch (error) {
      this.rejections.note(source ?? "unknown", datagramChannel, error);
      return;
    }
    const { id } = message.from;
    if (!this.#isPartial || this.#machine.member(id) !== undefined)
      this.#lastDatagramAt.set(id, this.#ports.clock.now());
    // The cached member runs, although it may never enter the view again.
    else if (!this.subscribed.all.has(id)) this.#remembered.delete(id);
    const from = source ?? message.from.address;
    this.#lane.feed({ kind: "datagram", from, message: this.outdated.message(message) });
  }

  /** Handles another member's full state, and responds with this node's. */
  async receivePushPull(payload: Uint8Array): Promise<Uint8Array> {
    const theirs = this.#receiveState(payload);
    const requestId = this.#nextRequest++;
    const cached = this.#cachedFor(theirs.from.id);
    const ours = await new Promise<FullState>((resolve) => {
      this.#replies.set(requestId, resolve);
      this.#lane.feed({ kind: "push-pull-request", requestId, state: theirs });
    });
    return encode({ ...ours, ...cached });
  }

  /** Returns, for a new machine, the members that this node knows only from its cache. */
  #cachedFor(peer: NodeId): { readonly cached?: readonly MemberRecord[] } {
    const record = this.remembered(peer);
    if (this.#isPartial || (record !== undefined && record.meta.isNew !== true)) return {};
    const cached = this.allKnownMembers().filter(({ id }) => this.#machine.member(id) === undefined);
    return cached.length === 0 ? {} : { cached };
  }

  #receiveState(payload: Uint8Array): FullState {
    const { cached = [], ...state } = decodeAs(fullStateSchema, payload);
    this.#hasMet = true;
    this.refusal.set(undefined);
    this.newcomer.addCached(cached.filter(({ id }) => !this.#banned.has(id) && !this.#machine.member(id)));
    return this.outdated.state(state);
  }

  #runEffect(effect: MembershipEffect): void {
    switch (effect.kind) {
      case "send":
        return this.#send(effect.to, effect.member, effect.message);
      case "push-pull":
        return void this.#pushPull(effect.to, effect.member, effect.state);
      case "push-pull-reply":
        this.#replies.get(effect.requestId)?.(effect.state);
        this.#replies.delete(effect.requestId);
        return;
      case "stream-probe":
        return void this.#probe(effect.member, effect.addresses, effect.timeoutMs);
      case "locate":
        return void this.subscribed.locate(effect.id);
      case "event":
        return this.#publish(effect.event);
    }
  }

  /** Sends a datagram, or a post if either end is outbound-only, or the message is too large or needs a relay. */
  #send(to: Address, id: NodeId | undefined, message: Message): void {
    const { transport, relayTransport = transport } = this.#ports;
    const payload = encodeMembership(message);
    const needsDetour = message.kind === "subscription" && this.isCutOff(id ?? "");
    const fitsUdp = !needsDetour && !this.own.isOutboundOnly && payload.byteLength <= datagramBytesMax;
    if (id === undefined || (fitsUdp && !isRelayed({ id, addresses: [to] })))
      return transport.datagram(to, payload);
    // A ping tests the direct path, so it never takes a detour.
    (message.kind === "ping" ? transport : relayTransport).post(
      this.#peerAt(to, id),
      datagramChannel,
      payload,
    );
  }

  /** Returns all addresses of the member at `to`, because a firewall may block all but one of them. */
  #peerAt(to: Address, id: NodeId): PeerAddress {
    const known = this.#machine.member(id)?.addresses ?? [];
    return { id, addresses: known.includes(to) ? known : [to] };
  }

  async #pushPull(to: Address, member: NodeId | undefined, state: FullState): Promise<void> {
    const { transport } = this.#ports;
    const id = member ?? this.#seeds.get(to) ?? (await transport.whoIsAt(to, pushPullOptions));
    if (id === undefined || id === this.#options.id) return;
    try {
      const request = encode({ ...state, ...this.#cachedFor(id) });
      const theirs = this.#receiveState(
        await transport.call(this.#peerAt(to, id), pushPullMethod, request, pushPullOptions),
      );
      // Each later join calls all seeds again, and a restored fleet joins at each of its former addresses.
      if (this.#isPartial && this.#seeds.delete(to)) this.former.found(to);
      this.#lane.feed({ kind: "push-pull-response", state: theirs });
    } catch (error) {
      // The address may have been reassigned to another machine, so the next attempt looks up the node ID
      // again.
      if (error instanceof TransportError && error.info.code === "identity") this.#seeds.delete(to);
      this.refusal.note(error, this.#ports.logger);
      const rejection = this.rejections.note(this.record(id) === undefined ? to : id, pushPullMethod, error);
      if (rejection !== undefined && !this.#hasMet) this.refusal.set(rejection);
      // The state machine retries automatically, so it need not be told about the failure.
      this.#ports.logger.debug("state exchange failed", { to, error: String(error) });
    }
  }

  async #probe(member: NodeId, addresses: readonly Address[], timeoutMs: number): Promise<void> {
    const outcome = await this.#ports.transport.probe({ id: member, addresses }, { timeoutMs });
    this.#lane.feed({ kind: "stream-probe-result", member, outcome });
  }

  #publish(event: MembershipEvent): void {
    // Other modules know such a member only if it is cached, and then count it as a suspect.
    if (event.kind === "member-already-gone" && !this.#remembered.has(event.id)) return;
    // The search ends if a member was reached by gossip alone and has died, or routes to that member would stay.
    if (event.kind === "member-dead") this.#hasMet = true;
    this.eventCount += 1;
    logMembership(this.#ports.logger, event, (id) => this.#machine.member(id)?.name ?? id);
    if ("member" in event) this.outdated.note(event.member);
    // The state machine now tracks this member, and decides when to drop it.
    if ("member" in event) this.#remembered.delete(event.member.id);
    if (event.kind === "member-joined" || event.kind === "member-updated") this.#remember(event.member);
    if ("member" in event) this.deaths.note(event.member, this.#lastDatagramAt.get(event.member.id));
    if (event.kind === "member-dead" && event.member.meta.isRestarting) this.#remember(event.member);
    if (event.kind === "member-left") {
      if (this.#met.has(event.member.id)) this.#met.set(event.member.id, event.member);
      this.#forget(event.member.id);
    }
    if (event.kind === "member-given-up" || event.kind === "member-out-of-view") {
      const id = "id" in event ? event.id : event.member.id;
      this.#met.delete(id);
      this.#forget(id);
    }
    if (event.kind === "member-forgotten" && event.member.status === "dead" && this.#met.has(event.member.id))
      this.#cache.markDropped(event.member);
    // A member that leaves keeps sending datagrams for a moment.
    if (event.kind === "member-forgotten") this.#lastDatagramAt.delete(event.member.id);
    if (event.kind === "self-left") for (const resolve of this.#leftWaiters.splice(0)) resolve();
    for (const listener of this.#listeners) listener(event);
  }

  #remember(member: MemberRecord): void {
    if (member.id === this.#options.id) return;
    this.#met.set(member.id, member);
    const [first] = this.#met.keys();
    if (first !== undefined && this.#met.size > knownNodesMax) this.#met.delete(first);
    this.#cache.write(member);
  }

  #forget(id: NodeId): void {
    this.deaths.forget(id);
    this.#lastDatagramAt.delete(id);
    this.#cache.remove(id);
  }
}
