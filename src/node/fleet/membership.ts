/**
 * Drives the membership machine: datagrams, full-state exchanges and stream probes over the
 * transport, and a small cache on disk so that a restarted node finds its fleet again.
 *
 * It has a turn of its own: a slow disk must not make this node look dead.
 */
import type { Instant } from "../../core/machine.ts";
import { createRng } from "../../core/rng.ts";
import { MembershipMachine } from "../../core/membership/machine.ts";
import type {
  FullState,
  MembershipEffect,
  MembershipEvent,
  MembershipInput,
  Message,
} from "../../core/membership/protocol.ts";
import type { MembershipOptions } from "../../core/membership/options.ts";
import type { NodeId } from "../../model/ids.ts";
import type { MemberMeta, MemberRecord } from "../../model/member.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import type { Store } from "../../ports/store.ts";
import { TransportError, type Address, type PeerAddress, type Transport } from "../../ports/transport.ts";
import { decodeAs, encode } from "../../wire/codec.ts";
import { decodeMembership, encodeMembership } from "../../wire/membership-datagram.ts";
import { fullStateSchema } from "../../wire/membership.ts";
import { Deaths } from "./deaths.ts";
import { FormerAddresses } from "./former-addresses.ts";
import { toldApart } from "./names.ts";
import { MemberCache } from "./member-cache.ts";
import { logMembership } from "./membership-log.ts";
import { Newcomer } from "./newcomer.ts";
import { Outdated } from "./outdated.ts";
import { MachineLane } from "../turn/machine-lane.ts";
import { Turn, type Work } from "../turn/turn.ts";

export const pushPullMethod = "membership.push-pull";
const pushPullTimeoutMs = 1_000;
/** Leases end and cables move: how often a node looks at its own addresses. */
const addressesPauseMs = 5_000;
/** As many as a full state has, and a change of the fleet's keys names. */
const acquaintancesMax = 8_192;
/** After this a node that meets nobody takes itself for the last one. */
const searchMs = 10_000;

export interface MembershipPorts {
  readonly transport: Transport;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly store: Store;
}

export interface MemberOptions {
  readonly id: NodeId;
  readonly name: string;
  readonly addresses: readonly Address[];
  readonly meta: MemberMeta;
  readonly seed: number;
  readonly membership: MembershipOptions;
  /** Machines that need a factor above 1 also answer calls late. */
  readonly failureTimeoutFactor?: number | undefined;
}

/** Each step of the factor adds this to the timeout of a call. The shortest timeouts are as long, so they are multiplied. */
const leewayPerFactorMs = 400;

export type MembershipListener = (event: MembershipEvent) => void;

export class Membership {
  readonly deaths: Deaths;
  readonly former: FormerAddresses;
  readonly outdated: Outdated;
  readonly #ports: MembershipPorts;
  readonly #options: MemberOptions;
  readonly #machine: MembershipMachine;
  readonly #turn: Turn;
  readonly #lane: MachineLane<MembershipInput, MembershipEffect>;
  readonly #listeners: MembershipListener[] = [];
  /** Who answers at an address given to join, learned from an invite or from the cache. */
  readonly #seeds = new Map<Address, NodeId>();
  readonly #replies = new Map<number, (state: FullState) => void>();
  #nextRequest = 1;
  /** Members that an earlier life of this node knew. */
  readonly #remembered = new Map<NodeId, MemberRecord>();
  /** Names by ids of those who may come back: on disk, or gone by themselves since this node started. */
  readonly #met = new Map<NodeId, string>();
  readonly #heardAt = new Map<NodeId, Instant>();
  readonly #newcomer: Newcomer;
  readonly #cache: MemberCache;
  readonly #shutOut = new Set<NodeId>();
  #refusal: string | undefined;
  /** It is logged once. */
  #toldRefusal: string | undefined;
  #startedAt = 0;
  #isJoining = false;
  #isResumed = false;
  #hasMet = false;
  #leftWaiters: (() => void)[] = [];
  #cancelWarning = (): void => {};
  #cancelWatch = (): void => {};

  constructor(ports: MembershipPorts, options: MemberOptions) {
    this.#ports = ports;
    this.#options = options;
    this.#machine = new MembershipMachine(
      {
        id: options.id,
        name: options.name,
        addresses: options.addresses,
        meta: options.meta,
        rng: createRng(options.seed),
      },
      options.membership,
    );
    this.deaths = new Deaths(ports.clock);
    this.#cache = new MemberCache(ports);
    this.outdated = new Outdated({ ...ports, record: (id) => this.#machine.member(id) }, options.id);
    this.#newcomer = new Newcomer({
      ...ports,
      others: () => this.everybody().filter(({ id }) => id !== options.id),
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
        work: (effect) => this.#work(effect),
      },
    );
  }

  start(): void {
    this.#startedAt = this.#ports.clock.now();
    this.#lane.feed({ kind: "start" });
    this.#watchAddresses(this.#ports.transport.addresses());
  }

  /** Others call this node where it was until it tells them. */
  #watchAddresses(known: readonly Address[]): void {
    const { clock, transport, logger } = this.#ports;
    this.#cancelWatch = clock.at(clock.now() + addressesPauseMs, () => {
      const now = transport.addresses();
      const isCutOff = now.every((address) => /^(127\.|\[::1\])/.test(address));
      const hasMoved = !isCutOff && now.join() !== known.join();
      if (hasMoved) {
        logger.info("this node's addresses have changed", { from: known.join(", "), to: now.join(", ") });
        this.#lane.feed({ kind: "update-addresses", addresses: now });
      }
      this.#watchAddresses(hasMoved ? now : known);
    });
  }

  /** Joins through any of these peers, or whoever of the fleet is at these addresses; tried again until one answers. */
  join(seeds: readonly PeerAddress[], places: readonly Address[]): void {
    const others = seeds.filter(({ id }) => id !== this.#options.id);
    for (const { id, addresses } of others) for (const address of addresses) this.#seeds.set(address, id);
    const elsewhere = places.filter((address) => !this.#options.addresses.includes(address));
    const addresses = [...new Set([...this.#seeds.keys(), ...elsewhere])];
    if (addresses.length === 0) return;
    this.#isJoining = true;
    this.#lane.feed({ kind: "join", addresses });
    const members = others.map(({ id, addresses: [address = ""] }) => ({ id, address }));
    this.#lane.feed({ kind: "remember", members });
  }

  /** Takes up what an earlier life of this node has written down, and joins there. */
  async resume(
    written: readonly MemberRecord[],
    seeds: readonly PeerAddress[],
    places: readonly Address[],
  ): Promise<void> {
    await this.#newcomer.start(written.length === 0 && seeds.length + places.length > 0);
    const members = written.filter(({ id }) => !this.#shutOut.has(id));
    for (const member of members) {
      this.#remembered.set(member.id, member);
      this.#met.set(member.id, member.name);
    }
    this.join([...seeds, ...members], places);
    this.#isResumed = true;
    if (places.length > 0) this.#warnOfNobody(places);
    await this.former.start();
  }

  /** Whoever starts a machine to join others sees it run alone, and has to find out why. */
  #warnOfNobody(places: readonly Address[]): void {
    const { clock, logger } = this.#ports;
    this.#cancelWarning = clock.at(clock.now() + searchMs, () => {
      if (!this.#hasMet)
        logger.warn("nobody of this node's fleet answers where it was told to join", {
          addresses: places.join(", "),
        });
    });
  }

  /** Says goodbye; resolves when it was gossiped often enough. */
  async leave(): Promise<void> {
    await new Promise<void>((resolve) => {
      this.#leftWaiters.push(resolve);
      this.#lane.feed({ kind: "leave" });
    });
  }

  /** It belongs to a fleet, has met nobody of it since it started, and may yet do so. */
  get isSearching(): boolean {
    return this.#isJoining && !this.#hasMet && this.#ports.clock.now() - this.#startedAt < searchMs;
  }

  /** It may not know yet what there is in its fleet. */
  get isNew(): boolean {
    return this.#newcomer.isNew;
  }

  /** Why a machine of the fleet does not let this one in; undefined once one does. */
  get refusal(): string | undefined {
    return this.#refusal;
  }

  /** Whoever can be met after a start has been met, as far as this node can tell. */
  get isSettled(): boolean {
    return this.#isResumed && !this.isSearching;
  }

  /**
   * All members, and those that an earlier life knew and of which nobody has said anything since:
   * after a power cut everywhere, only that memory tells which machine did not come back.
   */
  everybody(): readonly MemberRecord[] {
    const waitedMs = this.#ports.clock.now() - this.#startedAt;
    const isForgotten = waitedMs > this.#options.membership.forgetAfterMs;
    const unheard = [...this.#remembered.values()]
      .filter(({ id }) => !isForgotten && this.#machine.member(id) === undefined)
      .map((earlier) => ({
        ...earlier,
        status: waitedMs < searchMs ? ("suspect" as const) : ("dead" as const),
      }));
    return toldApart([...this.outdated.allCounted(this.#machine.members()), ...unheard]);
  }

  /** When it will count as dead whom nobody has said anything of: nothing else tells. */
  get judgesAt(): Instant {
    const at = this.#startedAt + searchMs;
    return this.#ports.clock.now() < at && this.#remembered.size > 0 ? at : Infinity;
  }

  /** As in `everybody`. */
  remembered(id: NodeId): MemberRecord | undefined {
    return this.everybody().find((member) => member.id === id);
  }

  /** Whatever others say of them, or an earlier life of this node has written down. */
  shutOut(ids: readonly NodeId[]): void {
    for (const id of ids) {
      this.#shutOut.add(id);
      this.#remembered.delete(id);
      this.#met.delete(id);
      for (const [address, seed] of this.#seeds) if (seed === id) this.#seeds.delete(address);
      this.#forget(id);
    }
    this.#lane.feed({ kind: "shut-out", ids });
  }

  /** Who may come back as far as this node can tell, also those that nobody speaks of any more. */
  acquaintances(): readonly { readonly id: NodeId; readonly name: string }[] {
    const all = [...this.#met, ...this.everybody().map(({ id, name }) => [id, name] as const)];
    return [...new Map(all)].map(([id, name]) => ({ id, name }));
  }

  close(): void {
    this.#cancelWarning();
    this.#cancelWatch();
    this.#cache.close();
    this.#newcomer.close();
    this.former.close();
    this.#lane.close();
  }

  listen(listener: MembershipListener): void {
    this.#listeners.push(listener);
  }

  /** Everybody known, this node included. */
  members(): readonly MemberRecord[] {
    return toldApart(this.outdated.allCounted(this.#machine.members()));
  }

  member(id: NodeId): MemberRecord | undefined {
    return this.members().find((member) => member.id === id);
  }

  /** One member as the others see it, at no cost; only its name may be another's too. */
  record(id: NodeId): MemberRecord | undefined {
    return this.outdated.counted(this.#machine.member(id));
  }

  /** When a datagram of its own came last. */
  heardAt(id: NodeId): Instant | undefined {
    return this.#heardAt.get(id);
  }

  /** Where to reach a node, if it is known and may be spoken to. */
  peer(id: NodeId): PeerAddress | undefined {
    const member = this.#machine.member(id);
    return member === undefined || this.outdated.has(id) ? undefined : { id, addresses: member.addresses };
  }

  /** Another node to go through, while this one does not reach `id` itself. */
  through(id: NodeId): PeerAddress | undefined {
    return this.#machine.through(id);
  }

  /** How much longer than in a local network the member is to be waited for; without one, the farthest. */
  leewayMs(id?: NodeId): number {
    const { failureTimeoutFactor = 1 } = this.#options;
    return this.#machine.leewayMs(id) + (failureTimeoutFactor - 1) * leewayPerFactorMs;
  }

  /** Others reach it and this node does not. */
  isCutOff(id: NodeId): boolean {
    return this.#machine.isCutOff(id);
  }

  /** `done` is called once this node's own record says so. */
  updateMeta(meta: MemberMeta, done: () => void): void {
    this.#lane.feed({ kind: "update-meta", meta });
    this.#turn.enqueue(done);
  }

  receiveDatagram(from: Address, payload: Uint8Array): void {
    // A full queue drops the newest, as a full socket would.
    if (this.#turn.isFull) return;
    let message: Message;
    try {
      message = decodeMembership(payload);
    } catch (error) {
      this.#ports.logger.debug("datagram rejected", { from, reason: String(error) });
      return;
    }
    this.#heardAt.set(message.from.id, this.#ports.clock.now());
    this.#lane.feed({ kind: "datagram", from, message: this.outdated.message(message) });
  }

  /** Answers another member's full state with this node's. */
  async receivePushPull(payload: Uint8Array): Promise<Uint8Array> {
    const theirs = this.outdated.state(decodeAs(fullStateSchema, payload));
    this.#hasMet = true;
    this.#refusal = undefined;
    const requestId = this.#nextRequest++;
    const ours = await new Promise<FullState>((resolve) => {
      this.#replies.set(requestId, resolve);
      this.#lane.feed({ kind: "push-pull-request", requestId, state: theirs });
    });
    return encode(ours);
  }

  #work(effect: MembershipEffect): Work {
    return { kind: "do", run: () => this.#carryOut(effect) };
  }

  #carryOut(effect: MembershipEffect): void {
    switch (effect.kind) {
      case "send":
        this.#ports.transport.datagram(effect.to, encodeMembership(effect.message));
        return;
      case "push-pull":
        void this.#pushPull(effect.to, effect.member, effect.state);
        return;
      case "push-pull-reply":
        this.#replies.get(effect.requestId)?.(effect.state);
        this.#replies.delete(effect.requestId);
        return;
      case "stream-probe":
        void this.#probe(effect.member, effect.addresses, effect.timeoutMs);
        return;
      case "event":
        this.#publish(effect.event);
        return;
    }
  }

  async #pushPull(to: Address, member: NodeId | undefined, state: FullState): Promise<void> {
    const { transport } = this.#ports;
    const id =
      member ?? this.#seeds.get(to) ?? (await transport.whoIsAt(to, { timeoutMs: pushPullTimeoutMs }));
    if (id === undefined || id === this.#options.id) return;
    try {
      const answer = await transport.call({ id, addresses: [to] }, pushPullMethod, encode(state), {
        timeoutMs: pushPullTimeoutMs,
      });
      this.#hasMet = true;
      this.#refusal = undefined;
      const theirs = this.outdated.state(decodeAs(fullStateSchema, answer));
      this.#lane.feed({ kind: "push-pull-response", state: theirs });
    } catch (error) {
      // Where machines get new addresses, another one may have this by now: the next try asks who it is.
      if (error instanceof TransportError && error.info.code === "identity") this.#seeds.delete(to);
      this.#noteRefusal(error);
      // The machine tries again by itself; a failed exchange needs no report.
      this.#ports.logger.debug("state exchange failed", { to, error: String(error) });
    }
  }

  /** A machine that the fleet has forgotten sees nothing but silence, and has to find out why. */
  #noteRefusal(error: unknown): void {
    const reason =
      error instanceof TransportError && error.info.code === "identity" ? error.info.verdict : undefined;
    if (reason === undefined) return;
    if (reason !== this.#toldRefusal)
      this.#ports.logger.warn("a machine of the fleet does not let this one in", { reason });
    this.#refusal = this.#toldRefusal = reason;
  }

  async #probe(member: NodeId, addresses: readonly Address[], timeoutMs: number): Promise<void> {
    const outcome = await this.#ports.transport.probe({ id: member, addresses }, { timeoutMs });
    this.#lane.feed({ kind: "stream-probe-result", member, outcome });
  }

  #publish(event: MembershipEvent): void {
    logMembership(this.#ports.logger, event, (id) => this.#machine.member(id)?.name ?? id);
    if ("member" in event) this.outdated.note(event.member);
    // From now on the machine knows better, and may forget.
    if ("member" in event) this.#remembered.delete(event.member.id);
    if (event.kind === "member-joined" || event.kind === "member-updated") this.#remember(event.member);
    if ("member" in event) this.deaths.note(event.member, this.#heardAt.get(event.member.id));
    if (event.kind === "member-left") this.#forget(event.member.id);
    if (event.kind === "member-given-up") {
      this.#met.delete(event.id);
      this.#forget(event.id);
    }
    if (event.kind === "self-left") {
      for (const resolve of this.#leftWaiters) resolve();
      this.#leftWaiters = [];
    }
    for (const listener of this.#listeners) listener(event);
  }

  #remember(member: MemberRecord): void {
    if (member.id === this.#options.id) return;
    this.#met.set(member.id, member.name);
    const [first] = this.#met.keys();
    if (first !== undefined && this.#met.size > acquaintancesMax) this.#met.delete(first);
    this.#cache.write(member);
  }

  #forget(id: NodeId): void {
    this.deaths.forget(id);
    this.#heardAt.delete(id);
    this.#cache.remove(id);
  }
}
