/**
 * The transport between real machines: mutual TLS 1.3 for connections and encrypted UDP datagrams, on the
 * same port number. Callers must not modify a payload after passing it in.
 */
import { X509Certificate } from "node:crypto";
import { assert, defined } from "../../../model/assert.ts";
import type { NodeId } from "../../../model/ids.ts";
import { forgottenIn, isKnownTo, rootsOf, type KeyChain } from "../../../model/fleet/key-chain.ts";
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
import { formatAddress, parseAddress } from "./address.ts";
import { DatagramKeys } from "./datagram-keys.ts";
import type { DatagramKind } from "./datagram-seal.ts";
import { DatagramSockets } from "./datagram-sockets.ts";
import { dial, type DialEvents } from "./dial.ts";
import { brokenError, closedError, tooLarge } from "./errors.ts";
import { reachableAt } from "./own-addresses.ts";
import { FleetRoots, tlsOptions, type TlsIdentity } from "./peer-check.ts";
import { PeerLink } from "./peer-link.ts";
import { ReverseLink } from "./reverse-link.ts";
import { ReverseListener } from "./reverse-listener.ts";

export interface TlsTransportPorts {
  readonly logger: Logger;
  /** Handles join requests. If undefined, they are rejected. */
  readonly join: JoinHandler | undefined;
}

export interface TlsTransportOptions {
  readonly identity: TlsIdentity;
  /** If undefined, the fleet's keys are those in `identity` and have never been rotated. */
  readonly keys?: TransportKeys;
  /** Listen addresses with numeric hosts. Port 0 picks a free port. */
  readonly listen: readonly Address[];
  /**
   * Overrides the result of `addresses`. If empty, the bound addresses are used, with a wildcard expanded to
   * the machine's addresses.
   */
  readonly advertise: readonly Address[];
  /** Name prefix of the interfaces to this machine's replicas. Their addresses are not advertised. */
  readonly inwardInterfaces?: string;
}

export interface TransportKeys {
  readonly chain: KeyChain;
  /**
   * This node's certificate from the newest root, for joining machines that know only that root. Undefined if
   * the identity's certificate is already from that root.
   */
  readonly proofPem?: string | undefined;
}

const sweepMs = 4_000;
const helloMs = 10_000;
const bindTriesMax = 20;

export class TlsTransport implements Transport {
  readonly #ports: TlsTransportPorts;
  readonly #options: TlsTransportOptions;
  #keys: TransportKeys;
  #roots: FleetRoots;
  #tls: ReturnType<typeof tlsOptions>;
  readonly #seals: DatagramKeys;
  readonly #datagrams: DatagramSockets;
  readonly #links = new Map<NodeId, PeerLink>();
  /** The newest reverse connection of each node that uses this node as its relay. */
  readonly #reverseLinks = new Map<NodeId, ReverseLink>();
  /** This node's reverse connections to its relays, oldest first. */
  readonly #reverseListeners = new Set<ReverseListener>();
  #acceptor: Acceptor | undefined;
  #handlers: TransportHandlers | undefined;
  #bound: Address[] = [];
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
    this.#tls = tlsOptions(identity, rootsOf(this.#keys.chain));
    this.#seals = new DatagramKeys({
      sender: identity.id,
      fleetKey: datagramKeyOf(this.#keys.chain),
      bootMs: Date.now(),
    });
    this.#datagrams = new DatagramSockets({ received: (from, bytes) => this.#received(from, bytes) });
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
        reversed: (id, connection) => {
          this.#reverseLinks.get(id)?.close(brokenError(id, "the node opened a newer connection"));
          this.#reverseLinks.set(id, new ReverseLink(connection, id));
        },
      },
      this.#credentials(),
    );
    this.#acceptor = acceptor;
    try {
      for (const address of this.#options.listen) {
        const { host, port } = defined(
          parseAddress(address),
          `a listening address host:port, not ${address}`,
        );
        this.#bound.push(formatAddress(host, await this.#bind(acceptor, host, port)));
      }
    } catch (error) {
      await this.close();
      throw error;
    }
    this.#sweeping = setInterval(() => this.#sweep(), sweepMs);
    this.#sweeping.unref();
    this.#checkClock();
  }

  /**
   * Applies a key rotation. Connections to nodes that remain in the fleet stay open. Forgotten nodes, and
   * nodes that must authenticate again, are disconnected immediately.
   */
  changeKeys(keys: TransportKeys): void {
    this.#keys = keys;
    this.#roots = new FleetRoots(keys.chain);
    this.#tls = tlsOptions(this.#options.identity, rootsOf(keys.chain));
    this.#seals.change(datagramKeyOf(keys.chain), performance.now());
    this.#acceptor?.change(this.#credentials(), (id) => isKnownTo(keys.chain, id));
    for (const listener of this.#reverseListeners)
      if (!isKnownTo(keys.chain, listener.relay)) listener.close();
    for (const [peer, link] of this.#links) {
      if (isKnownTo(keys.chain, peer)) continue;
      link.close();
      this.#links.delete(peer);
    }
  }

  #credentials(): ServerCredentials {
    const { chain, proofPem } = this.#keys;
    const [newest = "", ...earlier] = rootsOf(chain);
    const proof = proofPem === undefined ? [] : [proofPem];
    return { tls: this.#tls, roots: this.#roots, greeting: [newest, ...proof, ...earlier].join("") };
  }

  /**
   * Logs an error if this node's own certificate is invalid. Otherwise a machine that boots with a wrong
   * clock would be isolated without explanation.
   */
  #checkClock(): void {
    const own = this.#roots.memberOf(new X509Certificate(this.#options.identity.certificatePem), Date.now());
    if (!("fault" in own)) return;
    const message =
      "this node's certificate is not valid, so other nodes will reject it; check this machine's clock";
    this.#ports.logger.error(message, { cause: own.fault });
  }

  addresses(): readonly Address[] {
    return this.#options.advertise.length > 0
      ? this.#options.advertise
      : this.#bound.flatMap((bound) => reachableAt(bound, this.#options.inwardInterfaces));
  }

  datagram(to: Address, payload: Uint8Array): void {
    if (payload.byteLength > datagramBytesMax) throw tooLarge(payload.byteLength, datagramBytesMax);
    if (this.#handlers !== undefined) this.#datagrams.send(to, this.#seal("payload", payload));
  }

  post(to: PeerAddress, channel: string, payload: Uint8Array): void {
    if (payload.byteLength > frameBytesMax) throw tooLarge(payload.byteLength, frameBytesMax);
    if (this.#handlers === undefined) return;
    const reverse = this.#reverseLink(to);
    if (reverse === undefined) this.#link(to.id).post(to.addresses, channel, payload);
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
      this.#link(to.id).call(to.addresses, method, payload, options.timeoutMs)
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
      this.#link(to.id).open(to.addresses, method, header, options.timeoutMs)
    );
  }

  /** Checks whether the peer responds. A different node at the peer's address counts as no response. */
  probe(to: PeerAddress, options: { readonly timeoutMs: number }): Promise<ProbeOutcome> {
    if (to.addresses.length === 0)
      return this.#reverseLinks.get(to.id)?.probe(options.timeoutMs) ?? Promise.resolve("timeout");
    return new Promise((resolve) => {
      let left = to.addresses.length;
      let isRefused = false;
      const accepted = new Set<Address>();
      const cancels: (() => void)[] = [];
      const end = (outcome: ProbeOutcome): void => {
        clearTimeout(timer);
        for (const cancel of cancels) cancel();
        resolve(outcome);
      };
      const verdict = (): ProbeOutcome =>
        accepted.size > 0 ? "accepted" : isRefused ? "refused" : "timeout";
      // Read any data that arrived while this process was stalled before judging the peer.
      const timer = setTimeout(() => setImmediate(() => end(verdict())), options.timeoutMs);
      for (const address of to.addresses)
        cancels.push(
          this.#dial(address, (id) => identityMismatch(to.id, id), {
            accepted: () => void accepted.add(address),
            refusedOnce: () => void (isRefused = true),
            connected: (connection) => {
              connection.close("a probe");
              end("answered");
            },
            failed: ({ kind }) => {
              left -= 1;
              accepted.delete(address);
              isRefused ||= kind === "refused";
              if (left === 0 && isRefused) end("refused");
            },
          }),
        );
    });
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
      relay,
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
    this.#datagrams.close();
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
        fault: (certificate, isAuthorized) => {
          const verdict = this.#roots.memberOf(certificate, Date.now());
          if ("fault" in verdict) return verdict.fault;
          return isAuthorized ? faultOf(verdict.id) : "its certificate does not verify";
        },
        helloMs,
        expectsHello: true,
        messageBytesMax: 1_024,
      },
      events,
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
          for (const address of addresses) this.#datagrams.send(address, this.#seal("knock"));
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
    if (opened.kind === "knock") this.#datagrams.send(from, this.#seal("answer"));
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

function identityMismatch(wanted: NodeId, id: NodeId): string | undefined {
  return id === wanted ? undefined : `it is node ${id}`;
}
