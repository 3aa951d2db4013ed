/** A fleet in virtual time in which every node runs the real membership and routing cores, without an agent. */
import { createHash } from "node:crypto";
import { sealBytes } from "../../src/adapters/transports/tls/datagram-seal.ts";
import { MembershipMachine } from "../../src/core/membership/machine.ts";
import { membershipDefaults } from "../../src/core/membership/options.ts";
import type {
  MembershipEffect,
  MembershipEvent,
  MembershipInput,
} from "../../src/core/membership/protocol.ts";
import { createRng, type Rng } from "../../src/core/rng.ts";
import { censusKey } from "../../src/core/routing/census.ts";
import { nearestOf } from "../../src/core/routing/lookup.ts";
import { RoutingMachine } from "../../src/core/routing/machine.ts";
import type {
  Contact,
  QueryResult,
  RoutingEffect,
  RoutingInput,
  Saved,
  Search,
} from "../../src/core/routing/protocol.ts";
import { emptyResult } from "../../src/core/routing/results.ts";
import { protocolVersions } from "../../src/model/fleet/protocol.ts";
import { defined } from "../../src/model/assert.ts";
import type { MemberMeta, MemberRecord } from "../../src/model/fleet/member.ts";
import { byId, wholeRing } from "../../src/model/fleet/ring.ts";
import { encode } from "../../src/wire/encoding/codec.ts";
import { encodeMembership } from "../../src/wire/membership/datagram.ts";
import { encodeRouting } from "../../src/wire/membership/routing.ts";
import { VirtualClock } from "../world/virtual-clock.ts";

/** The encryption of a datagram, and the headers of UDP and IPv4. A message on a connection counts the same. */
export const overheadBytes = sealBytes + 28;
export const trafficKinds = ["probes", "state", "subscriptions", "routing", "queries"] as const;
type TrafficKind = (typeof trafficKinds)[number];
export type LookedUp = Extract<RoutingEffect, { kind: "looked-up" }> & { readonly ms: number };

export const usualMeta: MemberMeta = {
  architecture: "amd64",
  labels: {},
  version: "1.0.0",
  capacityCpuMillis: 16_000,
  capacityMemoryBytes: 2 ** 36,
  freeCpuMillis: 8_000,
  freeMemoryBytes: 2 ** 35,
  promises: 10,
  block: 1_000,
  wireguard: "k".repeat(44),
  life: 2 ** 31,
  protocolVersions,
};

export class CoreNode {
  readonly id: string;
  readonly contact: Contact;
  readonly membership: MembershipMachine;
  readonly routing: RoutingMachine;
  isUp = true;
  isFounder = false;
  /** Only nodes on the same side of a partition reach each other. */
  side = 0;
  saved: Saved | undefined;
  membershipTimerAt = Infinity;
  routingTimerAt = Infinity;

  constructor(contact: Contact, viewSize: number, rng: Rng) {
    this.id = contact.id;
    this.contact = contact;
    const identity = { ...contact, name: `node-${contact.id.slice(-6)}`, meta: usualMeta, rng };
    const membership = (this.membership = new MembershipMachine(identity, {
      ...membershipDefaults,
      viewSize,
    }));
    const view = {
      self: () => contact,
      leafSet: () => membership.leafSet(),
      isSettled: () => this.isFounder || membership.hasConverged,
      // All simulated links are short.
      leewayMs: () => 0,
    };
    this.routing = new RoutingMachine(view, viewSize, rng);
  }
}

export class CoreFleet {
  readonly clock: VirtualClock;
  readonly rng: Rng;
  /** Sorted by ID. */
  readonly nodes: CoreNode[];
  /** Messages are encoded and counted only while this table is set. */
  traffic: Map<TrafficKind, { messages: number; bytes: number }> | undefined;
  /** The share of datagrams that the network loses. */
  loss = 0;
  onEvent: (node: CoreNode, event: MembershipEvent) => void = () => {};
  readonly #viewSize: number;
  readonly #byAddress = new Map<string, CoreNode>();
  readonly #waiting = new Map<number, (effect: RoutingEffect | MembershipEffect) => void>();
  #nextTicket = 0;

  constructor(count: number, viewSize: number, seed = 1) {
    this.clock = new VirtualClock(count);
    this.rng = createRng(seed);
    this.#viewSize = viewSize;
    this.nodes = Array.from({ length: count }, (_, index) => {
      const id = createHash("sha256").update(`${seed}/${index}`).digest().toString("hex", 0, 16);
      const octets = [10_000, 100, 1].map((unit) => 100 + (Math.floor(index / unit) % 100));
      return this.#create({ id, addresses: [`10.${octets.join(".")}:7440`] });
    }).toSorted(byId);
  }

  get live(): CoreNode[] {
    return this.nodes.filter(({ isUp }) => isUp);
  }

  /** Returns the node at an index, which wraps around the ring. */
  node(index = this.rng.int(this.nodes.length)): CoreNode {
    return defined(this.nodes.at(index % this.nodes.length), "a node");
  }

  /** Starts a node that knows only the address of `seed`, or creates a fleet. */
  join(node: CoreNode, seed: CoreNode): void {
    node.isFounder = node === seed;
    this.feedMembership(node, { kind: "start" });
    if (node !== seed) this.feedMembership(node, { kind: "join", addresses: seed.contact.addresses });
    this.feedRouting(node, { kind: "start", saved: node.saved });
  }

  restart(old: CoreNode, seed: CoreNode): CoreNode {
    const node = Object.assign(this.#create(old.contact), { saved: old.saved, side: old.side });
    old.isUp = false;
    this.nodes[this.nodes.indexOf(old)] = node;
    this.join(node, seed);
    return node;
  }

  /**
   * Starts all nodes with their true leaf sets, routing tables and census, as in a fleet that has run for
   * long. The next census follows after 1.4 s, and later ones each minute.
   */
  preload(): void {
    const half = this.#viewSize / 2;
    const tally = this.node(0).routing.census.tally([this.node(0).membership.self]);
    const census = {
      ...tally,
      counts: { ...tally.counts, alive: this.nodes.length },
      coverage: 1,
      round: 100,
    };
    const [taker] = this.#nearest(censusKey);
    for (const [index, node] of this.nodes.entries()) {
      const members: MemberRecord[] = [];
      for (let step = -half; step <= half; step++)
        if (step !== 0) members.push(this.node(index + step).membership.self);
      this.feedMembership(node, { kind: "preload", members });
      const { table } = node.routing;
      table.isJoined = true;
      for (const target of table.targets(table.ring())) table.fill(target, this.#nearest(target));
      if (node.contact === taker) node.routing.census.accept({ ...census, round: 1 });
      else node.routing.census.accept(census);
      this.feedRouting(node, { kind: "start", saved: undefined });
      node.routing.census.accept(census);
      this.feedMembership(node, { kind: "start" });
    }
  }

  /** Subscribes to a member whose record is given, so that no lookup is needed. */
  presubscribe(node: CoreNode, member: CoreNode): void {
    const { id, membership } = member;
    for (const effect of node.membership.step({ kind: "subscribe", ids: [id] }, this.clock.now()))
      if (effect.kind !== "locate") this.#runMembership(node, effect);
    this.feedMembership(node, { kind: "located", id, member: membership.self });
    // Both sides time a second ping now, which they would otherwise do at the first renewal.
    this.clock.at(this.clock.now() + 200 + 100 * this.rng.next(), () => {
      this.feedMembership(node, { kind: "located", id, member: membership.self });
      this.feedMembership(member, { kind: "located", id: node.id, member: node.membership.self });
    });
  }

  run(ms: number): void {
    const end = this.clock.now() + ms;
    while (this.clock.advance(end));
  }

  until(condition: () => boolean, limitMs: number, stepMs = 100): boolean {
    for (let ms = 0; ms < limitMs && !condition(); ms += stepMs) this.run(stepMs);
    return condition();
  }

  lookUp(node: CoreNode, search: Search, done: (result: LookedUp) => void): void {
    const startedAt = this.clock.now();
    const ticket = this.#expect((effect) => {
      if (effect.kind === "looked-up") done({ ...effect, ms: this.clock.now() - startedAt });
    });
    this.feedRouting(node, { kind: "lookup", ticket, search });
  }

  /** Runs a fleet-wide query to its end. Each member is an empty row. */
  list(node: CoreNode): QueryResult {
    let result: QueryResult | undefined;
    const ticket = this.#expect((effect) => (result = effect.kind === "queried" ? effect.result : undefined));
    const task = { kind: "list", body: new Uint8Array() } as const;
    this.feedRouting(node, { kind: "query", ticket, task, limit: 1_000, range: wholeRing, timeoutMs: 0 });
    this.until(() => result !== undefined, 60_000);
    return defined(result, "the result of the query");
  }

  feedMembership(node: CoreNode, input: MembershipInput): void {
    if (!node.isUp) return;
    for (const effect of node.membership.step(input, this.clock.now())) this.#runMembership(node, effect);
    this.#arm(node, "membership", "membershipTimerAt");
  }

  feedRouting(node: CoreNode, input: RoutingInput): void {
    if (!node.isUp) return;
    for (const effect of node.routing.step(input, this.clock.now())) this.#runRouting(node, effect);
    this.#arm(node, "routing", "routingTimerAt");
  }

  #create(contact: Contact): CoreNode {
    const node = new CoreNode(contact, this.#viewSize, this.rng);
    for (const address of contact.addresses) this.#byAddress.set(address, node);
    return node;
  }

  #nearest(key: string): Contact[] {
    let [low, high] = [0, this.nodes.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (this.node(middle).id < key) low = middle + 1;
      else high = middle;
    }
    return nearestOf(key, [-2, -1, 0, 1].map((step) => this.node(low + step).contact).sort(byId), 2);
  }

  #arm(node: CoreNode, core: "membership" | "routing", timer: `${typeof core}TimerAt`): void {
    const at = node[core].deadline() ?? Infinity;
    if (at >= node[timer]) return;
    node[timer] = at;
    this.clock.at(at, () => {
      if (node[timer] !== at) return;
      node[timer] = Infinity;
      if ((node[core].deadline() ?? Infinity) > this.clock.now()) this.#arm(node, core, timer);
      else if (core === "routing") this.feedRouting(node, { kind: "timeout" });
      else this.feedMembership(node, { kind: "timeout" });
    });
  }

  #expect(receive: (effect: RoutingEffect | MembershipEffect) => void): number {
    const ticket = this.#nextTicket++;
    this.#waiting.set(ticket, (effect) => this.#waiting.delete(ticket) && receive(effect));
    return ticket;
  }

  #count<T>(kind: TrafficKind, encoder: (message: T) => Uint8Array, message: T): void {
    if (this.traffic === undefined) return;
    const { messages = 0, bytes = 0 } = this.traffic.get(kind) ?? {};
    this.traffic.set(kind, {
      messages: messages + 1,
      bytes: bytes + encoder(message).length + overheadBytes,
    });
  }

  /** Returns false if the message is lost. */
  #send(from: CoreNode, address: string | undefined, loss: number, deliver: (to: CoreNode) => void): boolean {
    const to = this.#byAddress.get(address ?? "");
    if (to?.isUp !== true || to.side !== from.side || (loss > 0 && this.rng.next() < loss)) return false;
    this.clock.at(this.clock.now() + 0.2 + 0.6 * this.rng.next(), () => deliver(to));
    return true;
  }

  #runMembership(node: CoreNode, effect: MembershipEffect): void {
    switch (effect.kind) {
      case "send": {
        const { message } = effect;
        this.#count(
          message.kind.startsWith("subscri") ? "subscriptions" : "probes",
          encodeMembership,
          message,
        );
        const input = { kind: "datagram", from: message.from.address, message } as const;
        return void this.#send(node, effect.to, this.loss, (to) => this.feedMembership(to, input));
      }
      case "push-pull":
        this.#count("state", encode, effect.state);
        return void this.#send(node, effect.to, 0, (to) => {
          const requestId = this.#expect((reply) => {
            if (reply.kind !== "push-pull-reply") return;
            this.#send(to, effect.state.from.address, 0, () => {
              this.feedMembership(node, { kind: "push-pull-response", state: reply.state });
            });
          });
          this.feedMembership(to, { kind: "push-pull-request", requestId, state: effect.state });
        });
      case "push-pull-reply":
        this.#count("state", encode, effect.state);
        return this.#waiting.get(effect.requestId)?.(effect);
      case "stream-probe": {
        const report = (outcome: "answered" | "timeout") => () =>
          this.feedMembership(node, { kind: "stream-probe-result", member: effect.member, outcome });
        if (!this.#send(node, effect.addresses[0], 0, report("answered")))
          this.clock.at(this.clock.now() + effect.timeoutMs, report("timeout"));
        return;
      }
      case "locate":
        return this.lookUp(node, { key: effect.id, count: 1, goal: "member" }, ({ found }) => {
          if (found !== undefined)
            this.feedMembership(node, { kind: "located", id: effect.id, member: found.members?.[0] });
        });
      case "event":
        if (effect.event.kind !== "member-updated") this.feedRouting(node, { kind: "leaf-set-changed" });
        return this.onEvent(node, effect.event);
    }
  }

  #runRouting(node: CoreNode, effect: RoutingEffect): void {
    switch (effect.kind) {
      case "send": {
        const { message } = effect;
        const isQuery = ["query", "working", "poll", "result"].includes(message.body.kind);
        this.#count(isQuery ? "queries" : "routing", encodeRouting, message);
        return void this.#send(node, effect.to.addresses[0], message.isRetry ? 0 : this.loss, (to) =>
          this.feedRouting(to, { kind: "message", message }),
        );
      }
      case "introduce":
        return this.feedMembership(node, effect);
      case "save":
        return void (node.saved = effect.saved);
      case "evaluate": {
        const rows = effect.members.map(({ id }) => ({ id, bytes: effect.body }));
        return this.feedRouting(node, {
          kind: "evaluated",
          ticket: effect.ticket,
          result: { ...emptyResult, rows },
        });
      }
      case "looked-up":
      case "queried":
        return this.#waiting.get(effect.ticket)?.(effect);
    }
  }
}
