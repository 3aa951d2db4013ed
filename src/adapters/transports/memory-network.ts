/**
 * The simulated network under `MemoryTransport`: hosts, with one link per direction between each pair. Links
 * can delay, drop, duplicate and reorder messages. Hosts can lose power, or their agent can crash. The clock
 * and RNG are injected, so a seed reproduces a run exactly.
 */
import type { Rng } from "../../core/rng.ts";
import { assert } from "../../model/assert.ts";
import type { NodeId } from "../../model/ids.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Address, PeerAddress } from "../../ports/transport.ts";

/** The events that the network reports to the transport of a host. */
interface AttachedTransport {
  die(): void;
  peerReset(peer: NodeId): void;
  breakDeadStreams(): void;
}

export interface MemoryNetworkPorts {
  readonly clock: Clock;
  readonly rng: Rng;
}

/** The behaviour of one direction of a link. Probabilities are in [0, 1]. */
export interface LinkConditions {
  readonly latencyMs: number;
  /** Random extra latency, uniform in [0, jitterMs). */
  readonly jitterMs: number;
  /**
   * Probability of losing a datagram or a post (a one-way message). Calls and streams are assumed to be
   * retransmitted, so they are only delayed.
   */
  readonly loss: number;
  /** Probability of duplicating a datagram. */
  readonly duplication: number;
  /** Probability of delaying a datagram by up to `reorderingMs` extra. */
  readonly reordering: number;
  readonly reorderingMs: number;
}

export const perfectLink: LinkConditions = {
  latencyMs: 0,
  jitterMs: 0,
  loss: 0,
  duplication: 0,
  reordering: 0,
  reorderingMs: 0,
};

/**
 * The state of a simulated machine. In `agent-down`, the machine refuses connections. In `off`, it does not
 * respond.
 */
export type HostState = "up" | "agent-down" | "off";

/** Time until a stream notices that its other end has silently disappeared. */
const streamBreakMs = 1_000;

/** Marks the address that a NAT router has mapped to a host. */
const natPrefix = "nat-";

export class Host {
  /**
   * The machine's name in this network, which keys its links and state. The name is the node ID, unless two
   * machines have the same node ID, as after cloning a disk.
   */
  readonly machine: string;
  readonly id: NodeId;
  addresses: readonly Address[];
  state: HostState = "off";
  /** A host behind NAT receives only replies to its own traffic. */
  isBehindNat = false;
  /** Hosts behind NAT that have the same LAN can connect to each other. */
  lan: string | undefined;
  transport: AttachedTransport | undefined;
  readonly linksTo = new Map<NodeId, Link>();
  constructor(machine: string, id: NodeId, addresses: readonly Address[]) {
    this.machine = machine;
    this.id = id;
    this.addresses = addresses;
  }
}

/** One direction between two hosts. */
export class Link {
  readonly #network: MemoryNetwork;
  isCut = false;
  /** Extra latency, as from a full buffer in a router. */
  queueingMs = 0;
  /** The share of datagrams that this link loses, on top of its conditions. */
  loss = 0;
  #lastArrival = 0;
  #inFlight: (() => void)[] = [];
  #delivered = 0;

  constructor(network: MemoryNetwork) {
    this.#network = network;
  }

  get conditions(): LinkConditions {
    return this.#network.link;
  }

  delayMs(): number {
    const { latencyMs, jitterMs } = this.conditions;
    return this.queueingMs + latencyMs + (jitterMs === 0 ? 0 : this.#network.ports.rng.next() * jitterMs);
  }

  roll(probability: number): boolean {
    return probability > 0 && this.#network.ports.rng.next() < probability;
  }

  /** Delivers after the link's delay, in FIFO order with other `inOrder` messages. */
  inOrder(deliver: () => void): void {
    const { clock } = this.#network.ports;
    this.#lastArrival = Math.max(this.#lastArrival, clock.now() + this.delayMs());
    this.#inFlight.push(deliver);
    // Timers with equal deadlines may fire in any order, so each timer delivers the oldest message.
    clock.at(this.#lastArrival, this.#deliverOldest);
  }

  /** Delivers a datagram zero, one or two times, in any order. */
  unordered(deliver: () => void): void {
    const { loss, duplication, reordering, reorderingMs } = this.conditions;
    if (this.roll(loss + this.loss)) return;
    const { clock, rng } = this.#network.ports;
    const copies = this.roll(duplication) ? 2 : 1;
    for (let i = 0; i < copies; i++) {
      const held = this.roll(reordering) ? rng.next() * reorderingMs : 0;
      clock.at(clock.now() + this.delayMs() + held, deliver);
    }
  }

  readonly #deliverOldest = (): void => {
    const deliver = this.#inFlight[this.#delivered];
    assert(deliver !== undefined, "each timer of a link has a message to deliver");
    this.#delivered += 1;
    if (this.#delivered === this.#inFlight.length) {
      this.#inFlight = [];
      this.#delivered = 0;
    } else if (this.#delivered > 1_024) {
      this.#inFlight = this.#inFlight.slice(this.#delivered);
      this.#delivered = 0;
    }
    deliver();
  };
}

/**
 * The outcome of routing a message to a peer. `refused`: the peer's agent is down. `stranger`: a different
 * node has the peer's address. `silent`: nothing responds.
 */
export type Route =
  | { readonly kind: "up"; readonly host: Host; readonly link: Link }
  | { readonly kind: "refused" | "stranger"; readonly link: Link }
  | { readonly kind: "silent" };

export interface MemoryHostOptions {
  readonly id: NodeId;
  readonly addresses: readonly Address[];
  /** A distinct name in this network, for a machine that has the same node ID as another. */
  readonly machine?: string;
}

export class MemoryNetwork {
  readonly ports: MemoryNetworkPorts;
  /** The conditions of all links. */
  link: LinkConditions;
  readonly #hosts = new Map<NodeId, Host>();
  readonly #byAddress = new Map<Address, Host>();
  #lastBreakAt = -Infinity;

  constructor(ports: MemoryNetworkPorts, options: { readonly link: LinkConditions }) {
    this.ports = ports;
    this.link = options.link;
  }

  /** Partitions two nodes in both directions. Messages in flight are lost. */
  cut(a: NodeId, b: NodeId): void {
    this.cutOneWay(a, b);
    this.cutOneWay(b, a);
  }

  cutOneWay(from: NodeId, to: NodeId): void {
    this.linkFrom(this.#hostOf(from), to).isCut = true;
    this.#breakStreamsLater();
  }

  /** Adds latency to one direction between two nodes. */
  congest(from: NodeId, to: NodeId, queueingMs: number): void {
    this.linkFrom(this.#hostOf(from), to).queueingMs = queueingMs;
  }

  /** Drops a share of the datagrams in one direction between two nodes. */
  dropShare(from: NodeId, to: NodeId, share: number): void {
    this.linkFrom(this.#hostOf(from), to).loss = share;
  }

  isCut(from: NodeId, to: NodeId): boolean {
    return this.#hosts.get(from)?.linksTo.get(to)?.isCut === true;
  }

  heal(a: NodeId, b: NodeId): void {
    this.linkFrom(this.#hostOf(a), b).isCut = false;
    this.linkFrom(this.#hostOf(b), a).isCut = false;
  }

  healAll(): void {
    for (const host of this.#hosts.values()) for (const link of host.linksTo.values()) link.isCut = false;
  }

  /**
   * Simulates a power failure, without notifying peers. The node's transport stops permanently. Start a new
   * transport to bring the node back.
   */
  powerOff(id: NodeId): void {
    const host = this.#hostOf(id);
    this.#stop(host, "off");
    this.#breakStreamsLater();
  }

  /** Simulates an agent crash. The machine resets open connections and refuses new ones. */
  crashAgent(id: NodeId): void {
    const host = this.#hostOf(id);
    this.#stop(host, "agent-down");
    for (const other of this.#hosts.values()) {
      const link = this.linkFrom(host, other.machine);
      if (!link.isCut) link.inOrder(() => other.transport?.peerReset(id));
    }
  }

  stateOf(id: NodeId): HostState {
    return this.#hosts.get(id)?.state ?? "off";
  }

  /** Called by a transport when it starts. */
  attach(transport: AttachedTransport, { id, addresses, machine = id }: MemoryHostOptions): Host {
    const host = this.#hostOf(machine, id);
    host.transport?.die();
    for (const address of host.addresses) this.#byAddress.delete(address);
    for (const address of addresses) {
      const owner = this.#byAddress.get(address);
      assert(owner === undefined || owner.state === "off", `the address ${address} is taken`);
      this.#byAddress.set(address, host);
    }
    host.addresses = addresses;
    host.state = "up";
    host.transport = transport;
    return host;
  }

  linkFrom(from: Host, to: NodeId): Link {
    const known = from.linksTo.get(to);
    if (known !== undefined) return known;
    const link = new Link(this);
    from.linksTo.set(to, link);
    return link;
  }

  /** Puts a machine behind a NAT router, or forwards its port. */
  setNat(
    { id, machine = id }: Omit<MemoryHostOptions, "addresses">,
    isBehindNat: boolean,
    lan?: string,
  ): void {
    Object.assign(this.#hostOf(machine, id), { isBehindNat, lan });
  }

  /** Returns the source address of a host's datagrams, as their receivers see it. */
  sourceOf(host: Host): Address {
    return (host.isBehindNat ? natPrefix : "") + (host.addresses[0] ?? "");
  }

  hostAt(address: Address, lan?: string): Host | undefined {
    if (address.startsWith(natPrefix)) return this.#byAddress.get(address.slice(natPrefix.length));
    const host = this.#byAddress.get(address);
    return host?.isBehindNat === true && (lan === undefined || host.lan !== lan) ? undefined : host;
  }

  /**
   * Returns the route to the first address where the peer is up. If there is none, returns `refused`,
   * `stranger` or `silent`, in that order of preference.
   */
  route(from: Host, to: PeerAddress): Route {
    let fallback: Route = { kind: "silent" };
    for (const address of to.addresses) {
      const host = this.hostAt(address, from.lan);
      if (host === undefined || host.state === "off") continue;
      const link = this.linkFrom(from, host.machine);
      if (link.isCut) continue;
      if (host.state === "agent-down") fallback = { kind: "refused", link };
      else if (host.id === to.id) return { kind: "up", host, link };
      else if (fallback.kind === "silent") fallback = { kind: "stranger", link };
    }
    return fallback;
  }

  /** Returns true if both nodes are up and messages pass in both directions. */
  isConnected(a: NodeId, b: NodeId): boolean {
    const from = this.#hosts.get(a);
    const to = this.#hosts.get(b);
    if (from?.state !== "up" || to?.state !== "up") return false;
    return from.linksTo.get(b)?.isCut !== true && to.linksTo.get(a)?.isCut !== true;
  }

  #hostOf(machine: string, id: NodeId = machine): Host {
    const known = this.#hosts.get(machine);
    if (known !== undefined) return known;
    const host = new Host(machine, id, []);
    this.#hosts.set(machine, host);
    return host;
  }

  #stop(host: Host, state: HostState): void {
    host.state = state;
    host.transport?.die();
    host.transport = undefined;
  }

  #breakStreamsLater(): void {
    const { clock } = this.ports;
    // A partition cuts thousands of links at one instant.
    if (this.#lastBreakAt === clock.now()) return;
    this.#lastBreakAt = clock.now();
    clock.at(clock.now() + streamBreakMs, () => {
      for (const host of this.#hosts.values()) host.transport?.breakDeadStreams();
    });
  }
}
