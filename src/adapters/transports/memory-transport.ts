/** An in-process transport, for the simulator and tests. Timeouts use only the network's clock. */
import { assert } from "../../model/assert.ts";
import { errorMessage } from "../../model/error-message.ts";
import { shortId, type NodeId } from "../../model/ids.ts";
import {
  TransportError,
  datagramBytesMax,
  frameBytesMax,
  type Address,
  type Duplex,
  type PeerAddress,
  type ProbeOutcome,
  type ReverseConnection,
  type Transport,
  type TransportHandlers,
} from "../../ports/transport.ts";
import type { Host, Link, MemoryHostOptions, MemoryNetwork, Route } from "./memory-network.ts";
import { StreamEnd, type StreamSignal } from "./stream-end.ts";

/** A pending call, stream open or probe. */
interface Pending {
  readonly peer: NodeId;
  /** The transport that the request went to. */
  remote?: MemoryTransport;
  fail(error: TransportError): void;
}

/** A reverse connection. Each end drops it from its own set when it notices the close. */
interface Reverse {
  readonly client: MemoryTransport;
  readonly relay: MemoryTransport;
  readonly closed: () => void;
}

/** TCP's minimum retransmission timeout on Linux. */
const retransmitMs = 200;

/** How long a relay remembers that a client's machine closed its reverse connection, as in `ReverseLink`. */
const closeMemoryMs = 120_000;

export class MemoryTransport implements Transport {
  readonly #network: MemoryNetwork;
  readonly #options: MemoryHostOptions;
  readonly #id: NodeId;
  /** This machine's name in the network. */
  readonly #machine: string;
  #host: Host | undefined;
  #handlers: TransportHandlers | undefined;
  readonly #pending = new Set<Pending>();
  readonly #streams = new Map<StreamEnd, { readonly peer: NodeId; readonly remote: MemoryTransport }>();
  /** The reverse connections of which this transport is either end, oldest first. */
  readonly #reverse = new Set<Reverse>();
  readonly #reverseClosedAt = new Map<NodeId, number>();

  /** Starting the transport brings its node up, including after a crash or with different addresses. */
  constructor(network: MemoryNetwork, options: MemoryHostOptions) {
    this.#network = network;
    this.#options = options;
    this.#id = options.id;
    this.#machine = options.machine ?? options.id;
  }

  async start(handlers: TransportHandlers): Promise<void> {
    assert(this.#host === undefined, "a transport starts once");
    this.#host = this.#network.attach(this, this.#options);
    this.#handlers = handlers;
  }

  addresses(): readonly Address[] {
    return this.#options.addresses;
  }

  datagram(to: Address, payload: Uint8Array): void {
    assertSize(payload, datagramBytesMax);
    const host = this.#live();
    const target = this.#network.hostAt(to);
    if (host === undefined || target === undefined || target.state !== "up") return;
    const link = this.#network.linkFrom(host, target.machine);
    if (link.isCut) return;
    const from = this.#network.sourceOf(host);
    const copy = payload.slice();
    link.unordered(() => {
      if (!link.isCut) transportOf(target)?.handlers?.datagram(from, copy);
    });
  }

  post(to: PeerAddress, channel: string, payload: Uint8Array): void {
    assertSize(payload, frameBytesMax);
    const host = this.#live();
    if (host === undefined) return;
    const route = this.#route(host, to);
    if (route.kind !== "up" || route.link.roll(route.link.conditions.loss)) return;
    const target = transportOf(route.host);
    const copy = payload.slice();
    route.link.inOrder(() => {
      if (!route.link.isCut) target?.handlers?.post(this.#id, channel, copy);
    });
  }

  call(
    to: PeerAddress,
    method: string,
    payload: Uint8Array,
    options: { readonly timeoutMs: number },
  ): Promise<Uint8Array> {
    const copy = payload.slice();
    return this.#exchange<Uint8Array>(to, payload, options.timeoutMs, (target, back, settle) => {
      const respond = (act: () => void): void =>
        back.inOrder(() => (back.isCut || target.handlers === undefined ? undefined : act()));
      const handlers = target.handlers;
      if (handlers === undefined) return;
      handlers.call(this.#id, method, copy).then(
        (result) => respond(() => settle.resolve(result.slice())),
        (error: unknown) => respond(() => settle.fail(remoteError(to.id, error))),
      );
    });
  }

  open(
    to: PeerAddress,
    method: string,
    header: Uint8Array,
    options: { readonly timeoutMs: number },
  ): Promise<Duplex> {
    const copy = header.slice();
    return this.#exchange<Duplex>(to, header, options.timeoutMs, (target, back, settle) => {
      const outbound = this.#linkTo(to.id);
      const localEnd: StreamEnd = this.#streamEnd(target, to.id, outbound, (signal) =>
        remoteEnd.receive(signal),
      );
      const remoteEnd: StreamEnd = target.#streamEnd(this, this.#id, back, (signal) =>
        localEnd.receive(signal),
      );
      back.inOrder(() => {
        if (!back.isCut) settle.resolve(localEnd);
      });
      target.handlers?.open(this.#id, method, copy, remoteEnd);
    });
  }

  async probe(to: PeerAddress, options: { readonly timeoutMs: number }): Promise<ProbeOutcome> {
    if (this.#lacksReverse(to)) {
      const sinceMs = this.#network.ports.clock.now() - (this.#reverseClosedAt.get(to.id) ?? -Infinity);
      return sinceMs < closeMemoryMs ? "refused" : "timeout";
    }
    try {
      await this.#exchange<undefined>(to, undefined, options.timeoutMs, (_, back, settle) => {
        back.inOrder(() => {
          if (!back.isCut) settle.resolve(undefined);
        });
      });
      return "answered";
    } catch (error) {
      if (this.#lacksReverse(to)) return this.probe(to, options);
      return error instanceof TransportError && error.info.code === "refused" ? "refused" : "timeout";
    }
  }

  async whoIsAt(address: Address, options: { readonly timeoutMs: number }): Promise<NodeId | undefined> {
    const host = this.#network.hostAt(address);
    if (host === undefined) return undefined;
    const outcome = await this.probe({ id: host.id, addresses: [address] }, options);
    return outcome === "answered" ? host.id : undefined;
  }

  listenThrough(to: PeerAddress, options: { readonly timeoutMs: number }): Promise<ReverseConnection> {
    return this.#exchange<ReverseConnection>(to, undefined, options.timeoutMs, (relay, back, settle) => {
      const { promise, resolve } = Promise.withResolvers<void>();
      const reverse: Reverse = { client: this, relay, closed: resolve };
      const close = (): void => {
        this.#dropReverse(reverse, "closed");
        this.#linkTo(relay.#machine).inOrder(() => relay.#dropReverse(reverse, "closed"));
      };
      back.inOrder(() => {
        if (back.isCut || this.#handlers === undefined || relay.#handlers === undefined) return;
        this.#reverse.add(reverse);
        relay.#reverse.add(reverse);
        relay.#reverseClosedAt.delete(this.#id);
        settle.resolve({ closed: promise, close });
      });
    });
  }

  async close(): Promise<void> {
    if (this.#live() !== undefined) this.#network.crashAgent(this.#machine);
  }

  /** Used by `MemoryNetwork`. Undefined once the transport is dead. */
  get handlers(): TransportHandlers | undefined {
    return this.#handlers;
  }

  /** Called by `MemoryNetwork` to stop all traffic permanently. */
  die(): void {
    this.#handlers = undefined;
    const closed = new TransportError("the transport is closed", { code: "closed" });
    for (const pending of [...this.#pending]) pending.fail(closed);
    for (const stream of [...this.#streams.keys()]) stream.fail(closed);
    for (const reverse of this.#reverse) this.#dropReverse(reverse, "silent");
  }

  /** Called by `MemoryNetwork` when the peer's connections are reset. */
  peerReset(peer: NodeId): void {
    for (const reverse of this.#reverse) {
      const other = reverse.client === this ? reverse.relay : reverse.client;
      if (other.#machine === peer && other.#handlers === undefined) this.#dropReverse(reverse, "closed");
    }
    const error = new TransportError("the connection was reset", { code: "unreachable", peer });
    for (const pending of [...this.#pending]) if (wasSentToDeadPeer(pending, peer)) pending.fail(error);
    this.#breakStreams((stream) => stream.peer === peer && stream.remote.handlers === undefined, error);
  }

  /** Called by `MemoryNetwork` to fail streams whose other end is unreachable. */
  breakDeadStreams(): void {
    for (const reverse of this.#reverse) {
      const { client, relay } = reverse;
      const isUp = client.#handlers !== undefined && relay.#handlers !== undefined;
      if (!isUp || !this.#network.isConnected(client.#machine, relay.#machine))
        this.#dropReverse(reverse, "silent");
    }
    this.#breakStreams(
      ({ peer, remote }) => remote.handlers === undefined || !this.#network.isConnected(this.#machine, peer),
    );
  }

  #dropReverse(reverse: Reverse, how: "closed" | "silent"): void {
    if (!this.#reverse.delete(reverse)) return;
    const { client } = reverse;
    if (client === this) return reverse.closed();
    if (this.#clientOf(client.#id) !== undefined) return;
    if (how === "closed") this.#reverseClosedAt.set(client.#id, this.#network.ports.clock.now());
    const error = noReverseConnection(client.#id);
    for (const pending of [...this.#pending]) if (pending.remote === client) pending.fail(error);
    this.#breakStreams(({ remote }) => remote === client, error);
  }

  /** Returns the other end of a node's newest reverse connection. */
  #clientOf(id: NodeId): MemoryTransport | undefined {
    return [...this.#reverse].findLast(({ relay, client }) => relay === this && client.#id === id)?.client;
  }

  #lacksReverse(to: PeerAddress): boolean {
    return to.addresses.length === 0 && this.#clientOf(to.id) === undefined;
  }

  #route(from: Host, to: PeerAddress): Route {
    if (to.addresses.length > 0) return this.#network.route(from, to);
    const client = this.#clientOf(to.id);
    const host = client === undefined ? undefined : client.#live();
    return host === undefined ? { kind: "silent" } : { kind: "up", host, link: this.#linkTo(host.machine) };
  }

  #breakStreams(
    isBroken: (stream: { readonly peer: NodeId; readonly remote: MemoryTransport }) => boolean,
    error?: TransportError,
  ): void {
    for (const [end, stream] of [...this.#streams])
      if (isBroken(stream))
        end.fail(
          error ?? new TransportError("the peer does not answer", { code: "unreachable", peer: stream.peer }),
        );
  }

  /** Sends a request, and settles on the first response, refusal, reset, close or timeout. */
  #exchange<T>(
    to: PeerAddress,
    payload: Uint8Array | undefined,
    timeoutMs: number,
    arrive: (
      target: MemoryTransport,
      back: Link,
      settle: { resolve(value: T): void; fail(error: TransportError): void },
    ) => void,
  ): Promise<T> {
    const host = this.#live();
    if (host === undefined)
      return Promise.reject(new TransportError("the transport is closed", { code: "closed" }));
    if (payload !== undefined && payload.byteLength > frameBytesMax)
      return Promise.reject(tooLarge(payload.byteLength, frameBytesMax));
    if (this.#lacksReverse(to)) return Promise.reject(noReverseConnection(to.id));
    const { clock } = this.#network.ports;
    return new Promise<T>((resolve, reject) => {
      const pending: Pending = {
        peer: to.id,
        fail: (error) => {
          if (settled()) reject(error);
        },
      };
      const cancelTimer = clock.at(clock.now() + timeoutMs, () =>
        pending.fail(
          new TransportError(`no answer within ${Math.round(timeoutMs)} ms`, {
            code: "timeout",
            peer: to.id,
            timeoutMs,
          }),
        ),
      );
      const settled = (): boolean => {
        cancelTimer();
        return this.#pending.delete(pending);
      };
      this.#pending.add(pending);
      const route = this.#route(host, to);
      if (route.kind === "silent") return;
      if (route.kind !== "up") {
        const error = refusal(route.kind, to.id);
        route.link.inOrder(() => route.link.inOrder(() => pending.fail(error)));
        return;
      }
      const target = transportOf(route.host);
      if (target !== undefined) pending.remote = target;
      route.link.inOrder(() => {
        if (route.link.isCut || target?.handlers === undefined) return;
        arrive(target, this.#network.linkFrom(route.host, this.#machine), {
          resolve: (value) => {
            if (settled()) resolve(value);
          },
          fail: pending.fail,
        });
      });
    });
  }

  #streamEnd(
    remote: MemoryTransport,
    peer: NodeId,
    link: Link,
    deliver: (signal: StreamSignal) => void,
  ): StreamEnd {
    // As in TCP, a partition delays the signals until it heals or breaks the stream, and never leaves a gap.
    const delayed: StreamSignal[] = [];
    const retransmit = (): void => {
      const { clock } = this.#network.ports;
      if (!link.isCut && this.#network.isConnected(this.#machine, peer))
        for (const signal of delayed.splice(0)) deliver(signal);
      else if (this.#streams.has(end)) clock.at(clock.now() + retransmitMs, retransmit);
    };
    const transmit = (signal: StreamSignal): void => {
      link.inOrder(() => {
        if (delayed.push(signal) === 1) retransmit();
      });
    };
    const end: StreamEnd = new StreamEnd({
      send: (signal) => {
        if (this.#handlers === undefined) return;
        transmit(signal.kind === "data" ? { kind: "data", chunk: signal.chunk.slice() } : signal);
      },
      ended: () => this.#streams.delete(end),
    });
    this.#streams.set(end, { peer, remote });
    return end;
  }

  #linkTo(peer: NodeId): Link {
    assert(this.#host !== undefined, "the transport is started");
    return this.#network.linkFrom(this.#host, peer);
  }

  #live(): Host | undefined {
    return this.#handlers === undefined ? undefined : this.#host;
  }
}

/**
 * Returns true if the request was sent to a transport of `peer` that has since died. Requests to the peer's
 * restarted transport can still get a response.
 */
function wasSentToDeadPeer(pending: Pending, peer: NodeId): boolean {
  return pending.peer === peer && pending.remote !== undefined && pending.remote.handlers === undefined;
}

function assertSize(payload: Uint8Array, bytesMax: number): void {
  if (payload.byteLength > bytesMax) throw tooLarge(payload.byteLength, bytesMax);
}

function tooLarge(bytes: number, bytesMax: number): TransportError {
  return new TransportError("the payload is too large", { code: "too-large", bytes, bytesMax });
}

function remoteError(peer: NodeId, error: unknown): TransportError {
  const detail = errorMessage(error);
  return new TransportError(`node ${shortId(peer)} responded with an error: ${detail}`, {
    code: "remote",
    peer,
    detail,
  });
}

function noReverseConnection(peer: NodeId): TransportError {
  return new TransportError(`node ${shortId(peer)} has no reverse connection`, { code: "unreachable", peer });
}

function refusal(kind: "refused" | "stranger", peer: NodeId): TransportError {
  return kind === "refused"
    ? new TransportError("the machine refused the connection", { code: "refused", peer })
    : new TransportError("another node answers there", {
        code: "identity",
        peer,
        detail: "another node answers there",
      });
}

function transportOf({ transport }: Host): MemoryTransport | undefined {
  return transport instanceof MemoryTransport ? transport : undefined;
}
