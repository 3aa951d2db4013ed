/**
 * The transport between real machines: mutual TLS 1.3 for connections and encrypted UDP datagrams, on the
 * same port number. Both can also travel inside a WebSocket.
 *
 * Callers must not modify a payload after passing it in.
 */
import { assert, defined } from "../../../model/assert.ts";
import type { NodeId } from "../../../model/ids.ts";
import { forgottenIn, staysConnected, type KeyChain } from "../../../model/fleet/key-chain.ts";
import {
  isWebSocketAddress,
  preferredAddresses,
  type TransportName,
} from "../../../model/fleet/websocket-address.ts";
import { commandName } from "../../../model/problems/advice-text.ts";
import type { Logger } from "../../../ports/logger.ts";
import {
  datagramBytesMax,
  frameBytesMax,
  type Address,
  type Duplex,
  type PeerAddress,
  type ProbeOutcome,
  type ReverseConnection,
  type Transport,
  type TransportHandlers,
} from "../../../ports/transport.ts";
import { Acceptor, type ServerCredentials, type JoinHandler } from "./acceptor.ts";
import { formatAddress, parseAddress, type HostPort } from "./address.ts";
import type { LoadStreams, StreamListener } from "./byte-streams.ts";
import { DatagramConnections } from "./datagram-connections.ts";
import { DatagramKeys } from "./datagram-keys.ts";
import type { DatagramKind } from "./datagram-seal.ts";
import { DatagramSockets } from "./datagram-sockets.ts";
import { dial, type DialEvents } from "./dial.ts";
import { brokenError, closedError, tooLarge } from "./errors.ts";
import { advertisedAddresses, type Listeners, withoutLocalAddresses } from "./own-addresses.ts";
import { FleetRoots, otherFleet, tlsOptions, type TlsIdentity } from "./peer-check.ts";
import { PeerLink } from "./peer-link.ts";
import { probeAddresses } from "./probe.ts";
import { ReverseLink } from "./reverse-link.ts";
import { ReverseListener } from "./reverse-listener.ts";
import { loadWebSockets } from "./websocket/load.ts";

export interface TlsTransportPorts {
  readonly logger: Logger;
  /** Handles join requests. If undefined, they are rejected. */
  readonly join: JoinHandler | undefined;
  /** Defaults to WebSockets with the proxy variables of this process. */
  readonly streams?: LoadStreams;
}

export interface TlsTransportOptions extends Listeners {
  readonly identity: TlsIdentity;
  /** If undefined, the fleet's keys are those in `identity` and have never been rotated. */
  readonly keys?: TransportKeys;
}

export interface TransportKeys {
  readonly chain: KeyChain;
  /** Replaces the identity's certificate after a key rotation. */
  readonly certificatePem?: string;
  /**
   * This node's certificate from the newest root, for joining machines that know only that root. Undefined if
   * the identity's certificate is already from that root.
   */
  readonly proofPem?: string | undefined;
}

const sweepMs = 4_000;
const helloMs = 10_000;
const warningPauseMs = 60_000;
const bindTriesMax = 20;

export class TlsTransport implements Transport {
  readonly #ports: TlsTransportPorts;
  readonly #options: TlsTransportOptions;
  #keys: TransportKeys;
  #roots: FleetRoots;
  #tls: ReturnType<typeof tlsOptions>;
  readonly #seals: DatagramKeys;
  readonly #datagrams: DatagramSockets;
  readonly #datagramConnections: DatagramConnections;
  readonly #transports: TransportName[] = [];
  readonly #links = new Map<NodeId, PeerLink>();
  /** The newest reverse connection of each node that uses this node as its relay. */
  readonly #reverseLinks = new Map<NodeId, ReverseLink>();
  /** This node's reverse connections to its relays, oldest first. */
  readonly #reverseListeners = new Set<ReverseListener>();
  #acceptor: Acceptor | undefined;
  #handlers: TransportHandlers | undefined;
  #bound: Listeners;
  #streamListener: StreamListener | undefined;
  #warnedAtMs = -Infinity;
  #hasWarnedOfRoot = false;
  #sweeping: ReturnType<typeof setInterval> | undefined;

  constructor(ports: TlsTransportPorts, options: TlsTransportOptions) {
    this.#ports = ports;
    this.#options = options;
    const { identity } = options;
    const datagramKey = Buffer.from(identity.datagramKey).toString("hex");
    this.#keys = options.keys ?? {
      chain: { founding: { rootPem: identity.rootPem, datagramKey }, changes: [] },
    };
    this.#roots = new FleetRoots(this.#keys.chain);
    this.#tls = tlsOptions(identity);
    this.#seals = new DatagramKeys({
      sender: identity.id,
      fleetKey: datagramKeyOf(this.#keys.chain),
      bootMs: Date.now(),
    });
    this.#datagrams = new DatagramSockets({ received: (from, bytes) => this.#received(from, bytes) });
    this.#datagramConnections = new DatagramConnections({
      dial: (address, events) => this.#dial(address, () => undefined, events),
      received: (from, bytes) => this.#received(from, bytes),
    });
    this.#bound = options;
    if (options.listen.length > 0) this.#transports.push("tls");
    if (options.webSocket !== undefined) this.#transports.push("websocket");
  }

  /** Starts listening. If an address is in use, releases all addresses and throws the system error. */
  async start(handlers: TransportHandlers): Promise<void> {
    assert(this.#acceptor === undefined, "a transport starts once");
    this.#handlers = handlers;
    const acceptor = new Acceptor(
      {
        logger: this.#ports.logger,
        handlers,
        join: this.#ports.join,
        memberSeen: (id) => this.#links.get(id)?.markAlive(),
        datagrams: (connection, first) => this.#datagramConnections.accept(connection, first),
        reversed: (id, connection) => {
          this.#reverseLinks.get(id)?.close(brokenError(id, "the node opened a newer connection"));
          this.#reverseLinks.set(id, new ReverseLink(connection, id));
        },
      },
      this.#credentials(),
    );
    this.#acceptor = acceptor;
    try {
      const listen: Address[] = [];
      for (const address of this.#options.listen) {
        const { host, port } = listenAddress(address);
        listen.push(formatAddress(host, await this.#bind(acceptor, host, port)));
      }
      this.#bound = { ...this.#options, listen, webSocket: await this.#listenForStreams(acceptor) };
    } catch (error) {
      await this.close();
      throw error;
    }
    this.#sweeping = setInterval(() => this.#sweep(), sweepMs);
    this.#sweeping.unref();
  }

  /**
   * Applies a key rotation. Connections to nodes that remain in the fleet stay open. Forgotten nodes, and
   * nodes that must authenticate again, are disconnected immediately.
   */
  changeKeys(keys: TransportKeys): void {
    const before = this.#keys.chain;
    const stays = (id: NodeId): boolean => staysConnected(before, keys.chain, id);
    this.#keys = keys;
    this.#roots = new FleetRoots(keys.chain);
    this.#tls = tlsOptions({ ...this.#options.identity, ...keys });
    this.#seals.change(datagramKeyOf(keys.chain), performance.now());
    this.#acceptor?.change(this.#credentials(), stays);
    this.#datagramConnections.close();
    for (const listener of this.#reverseListeners) if (!stays(listener.relay)) listener.close();
    for (const [peer, link] of this.#links) {
      if (stays(peer)) continue;
      link.close();
      this.#links.delete(peer);
    }
  }

  /** A guest needs only the roots of this node's two certificates, and the root that identifies the fleet. */
  #credentials(): ServerCredentials {
    const { chain, proofPem = "" } = this.#keys;
    const newest = chain.changes.at(-1) ?? chain.founding;
    const pems = new Set([newest.rootPem, proofPem, this.#options.identity.rootPem, chain.founding.rootPem]);
    return { tls: this.#tls, roots: this.#roots, greeting: [...pems].join("") };
  }

  addresses(): readonly Address[] {
    return advertisedAddresses(this.#bound);
  }

  datagram(to: Address, payload: Uint8Array): void {
    if (payload.byteLength > datagramBytesMax) throw tooLarge(payload.byteLength, datagramBytesMax);
    if (this.#handlers !== undefined) this.#sendDatagram(to, this.#seal("payload", payload));
  }

  post(to: PeerAddress, channel: string, payload: Uint8Array): void {
    if (payload.byteLength > frameBytesMax) throw tooLarge(payload.byteLength, frameBytesMax);
    if (this.#handlers === undefined) return;
    const reverse = this.#reverseLink(to);
    if (reverse === undefined) this.#link(to.id).post(this.#preferred(to), channel, payload);
    else reverse.post(channel, payload);
  }

  async call(
    to: PeerAddress,
    method: string,
    payload: Uint8Array,
    options: { readonly timeoutMs: number },
  ): Promise<Uint8Array> {
    this.#check(payload);
    return (
      this.#reverseLink(to)?.call(method, payload, options.timeoutMs) ??
      this.#link(to.id).call(this.#preferred(to), method, payload, options.timeoutMs)
    );
  }

  async open(
    to: PeerAddress,
    method: string,
    header: Uint8Array,
    options: { readonly timeoutMs: number },
  ): Promise<Duplex> {
    this.#check(header);
    return (
      this.#reverseLink(to)?.open(method, header, options.timeoutMs) ??
      this.#link(to.id).open(this.#preferred(to), method, header, options.timeoutMs)
    );
  }

  /** Checks whether the peer responds. A different node at the peer's address counts as no response. */
  probe(to: PeerAddress, options: { readonly timeoutMs: number }): Promise<ProbeOutcome> {
    if (to.addresses.length === 0)
      return this.#reverseLinks.get(to.id)?.probe(options.timeoutMs) ?? Promise.resolve("timeout");
    return probeAddresses(
      (address, events) => this.#dial(address, (id) => identityMismatch(to.id, id), events),
      withoutLocalAddresses(this.#preferred(to)),
      options.timeoutMs,
    );
  }

  whoIsAt(address: Address, options: { readonly timeoutMs: number }): Promise<NodeId | undefined> {
    return new Promise((resolve) => {
      let seen: NodeId | undefined;
      const end = (id: NodeId | undefined): void => {
        clearTimeout(timer);
        cancel();
        resolve(id);
      };
      const timer = setTimeout(() => end(undefined), options.timeoutMs);
      const see = (id: NodeId): undefined => void (seen = id);
      const cancel = this.#dial(address, see, {
        connected: (connection) => {
          connection.close("identity check done");
          end(seen);
        },
        failed: () => end(undefined),
      });
    });
  }

  async listenThrough(
    relay: PeerAddress,
    options: { readonly timeoutMs: number },
  ): Promise<ReverseConnection> {
    if (this.#handlers === undefined) throw closedError();
    const listener: ReverseListener = new ReverseListener(
      {
        logger: this.#ports.logger,
        handlers: this.#handlers,
        dial: (address, events) => this.#dial(address, (id) => identityMismatch(relay.id, id), events),
        // Posts that are still in an older connection would arrive out of order.
        adopted: () => {
          for (const older of this.#reverseListeners) {
            if (older === listener) break;
            if (older.relay === relay.id) older.close();
          }
        },
      },
      { id: relay.id, addresses: this.#preferred(relay) },
    );
    this.#reverseListeners.add(listener);
    void listener.closed.then(() => this.#reverseListeners.delete(listener));
    await listener.start(options.timeoutMs);
    return listener;
  }

  async close(): Promise<void> {
    this.#handlers = undefined;
    clearInterval(this.#sweeping);
    for (const link of this.#links.values()) link.close();
    this.#links.clear();
    for (const link of this.#reverseLinks.values()) link.close(closedError());
    for (const listener of this.#reverseListeners) listener.close();
    this.#acceptor?.close();
    this.#streamListener?.close();
    this.#datagrams.close();
    this.#datagramConnections.close();
  }

  /** Starts the WebSocket listener, if any, and returns its settings with the bound port. */
  async #listenForStreams(acceptor: Acceptor): Promise<Listeners["webSocket"]> {
    const { webSocket } = this.#options;
    if (webSocket === undefined) return undefined;
    const streams = await (this.#ports.streams ?? loadWebSockets)();
    const { startTls } = await import("./stream-tls.ts");
    const at = listenAddress(webSocket.listen);
    try {
      this.#streamListener = await streams.listen(at, (stream, from) =>
        acceptor.accept(from, (settings, events) => startTls(stream, "server", settings, events)),
      );
    } catch (error) {
      // The caller's message names the setting that is at fault.
      throw error instanceof Error ? Object.assign(error, { isWebSocket: true }) : error;
    }
    return { ...webSocket, listen: formatAddress(at.host, this.#streamListener.port) };
  }

  #preferred({ addresses }: PeerAddress): readonly Address[] {
    return preferredAddresses(addresses, this.#transports);
  }

  #sendDatagram(to: Address, bytes: Uint8Array): void {
    const hasUdp = this.#options.listen.length > 0;
    if (hasUdp && !isWebSocketAddress(to) && !this.#datagramConnections.has(to))
      this.#datagrams.send(to, bytes);
    else this.#datagramConnections.send(to, bytes);
  }

  /** A node cannot verify the machines that joined after a key change which it has missed. */
  #warnOfUnknownRoot(address: Address): void {
    if (this.#hasWarnedOfRoot) return;
    this.#hasWarnedOfRoot = true;
    this.#ports.logger.warn(
      `a machine has a certificate from unknown keys; if that machine is in this fleet and this node reaches no member, run ${commandName("invite")} there, and start this agent with --invite; it keeps its data`,
      { address },
    );
  }

  /** Logs why a proxy refuses, for example after its password has changed. Gossip reports no errors. */
  #warnOfProxy(address: Address, cause: string): void {
    if (!isWebSocketAddress(address) || performance.now() - this.#warnedAtMs < warningPauseMs) return;
    this.#warnedAtMs = performance.now();
    this.#ports.logger.warn("cannot connect to a WebSocket address", { address, cause });
  }

  /**
   * Binds TCP, then UDP on the same port. If `port` is 0 and the port that TCP got is in use for UDP, retries
   * with another port.
   */
  async #bind(acceptor: Acceptor, host: string, port: number): Promise<number> {
    for (let tries = 1; ; tries++) {
      const taken = acceptor.listen(host, port);
      try {
        await this.#datagrams.bind(host, taken);
        return taken;
      } catch (error) {
        acceptor.unlisten(taken);
        if (port !== 0 || tries === bindTriesMax) throw error;
      }
    }
  }

  /**
   * Dials an address and verifies that a node of this fleet responds. `faultOf` returns the reason to reject
   * that node, if any.
   */
  #dial(address: Address, faultOf: (id: NodeId) => string | undefined, events: DialEvents): () => void {
    return dial(
      {
        address,
        tls: this.#tls,
        streams: this.#ports.streams ?? loadWebSockets,
        fault: (certificate) => {
          const verdict = this.#roots.memberOf(certificate);
          return "fault" in verdict ? verdict.fault : faultOf(verdict.id);
        },
        helloMs,
        expectsHello: true,
        messageBytesMax: 1_024,
      },
      {
        ...events,
        failed: (failure) => {
          if (failure.detail === otherFleet) this.#warnOfUnknownRoot(address);
          else this.#warnOfProxy(address, failure.detail);
          events.failed(failure);
        },
      },
    );
  }

  /** Returns the open reverse connection of a peer that is addressed by its ID alone. */
  #reverseLink({ id, addresses }: PeerAddress): ReverseLink | undefined {
    const link = addresses.length === 0 ? this.#reverseLinks.get(id) : undefined;
    return link?.isOpen === true ? link : undefined;
  }

  #link(peer: NodeId): PeerLink {
    const known = this.#links.get(peer);
    if (known !== undefined) return known;
    const link = new PeerLink(
      {
        dial: (address, events) => this.#dial(address, (id) => identityMismatch(peer, id), events),
        knock: (addresses) => {
          for (const address of addresses) this.#sendDatagram(address, this.#seal("knock"));
        },
      },
      peer,
    );
    this.#links.set(peer, link);
    return link;
  }

  #seal(kind: DatagramKind, payload: Uint8Array = new Uint8Array()): Uint8Array {
    return this.#seals.seal(kind, payload, performance.now());
  }

  #received(from: Address, bytes: Uint8Array): void {
    const handlers = this.#handlers;
    const opened = handlers === undefined ? undefined : this.#seals.open(bytes, performance.now());
    if (opened === undefined || forgottenIn(this.#keys.chain, opened.sender) !== undefined) return;
    this.#links.get(opened.sender)?.markAlive();
    if (opened.kind === "knock") this.#sendDatagram(from, this.#seal("answer"));
    if (opened.kind !== "payload") return;
    try {
      handlers?.datagram(from, opened.payload);
    } catch (error) {
      this.#ports.logger.error("a handler for a message from another node threw an exception", {
        handler: "datagram",
        error: String(error),
      });
    }
  }

  #sweep(): void {
    const nowMs = performance.now();
    this.#acceptor?.sweep(nowMs);
    this.#datagramConnections.sweep(nowMs);
    for (const [peer, link] of this.#reverseLinks) if (link.sweep(nowMs)) this.#reverseLinks.delete(peer);
    for (const [peer, link] of this.#links) {
      if (!link.sweep(nowMs)) continue;
      link.close();
      this.#links.delete(peer);
    }
  }

  #check(payload: Uint8Array): void {
    if (this.#handlers === undefined) throw closedError();
    if (payload.byteLength > frameBytesMax) throw tooLarge(payload.byteLength, frameBytesMax);
  }
}

/** Returns the newest datagram key. */
function datagramKeyOf({ founding, changes }: KeyChain): Uint8Array {
  return new Uint8Array(Buffer.from((changes.at(-1) ?? founding).datagramKey, "hex"));
}

function listenAddress(address: Address): HostPort {
  return defined(parseAddress(address), `a listening address host:port, not ${address}`);
}

function identityMismatch(wanted: NodeId, id: NodeId): string | undefined {
  return id === wanted ? undefined : `it is node ${id}`;
}
