/**
 * The listening side of the transport: performs the TLS handshake, authenticates the peer, and serves a
 * session for a fleet member or one request for a guest.
 *
 * A guest is a client that presents no certificate. A guest may send only one `join` message of bounded size.
 */
import { setTcpLimit } from "../../../linux/network/tcp-info.ts";
import type { X509Certificate } from "node:crypto";
import { errorMessage } from "../../../model/error-message.ts";
import { shortId, type NodeId } from "../../../model/ids.ts";
import type { Logger } from "../../../ports/logger.ts";
import { TransportError, type Address, type TransportHandlers } from "../../../ports/transport.ts";
import { formatAddress } from "./address.ts";
import { Connection, type ConnectionEvents } from "./connection.ts";
import { protocolVersions } from "./dial.ts";
import { encodeText, frameTypes, joinRefusals } from "./frames.ts";
import { JoinRateLimit } from "./join-rate-limit.ts";
import { JoinRefusals } from "./join-refusals.ts";
import type { FleetRoots } from "./peer-check.ts";
import { ServerSession } from "./server-session.ts";
import type { TlsSettings, TlsSocket, TlsSocketEvents } from "./tls-socket.ts";

/**
 * Handles a guest's join request. If the handler throws, the guest receives the error's message and its
 * `isObjection` flag. The flag means that every other fleet member would refuse too.
 */
export type JoinHandler = (request: Uint8Array, from: Address) => Promise<Uint8Array>;

export interface AcceptorPorts {
  readonly logger: Logger;
  readonly handlers: TransportHandlers;
  readonly join: JoinHandler | undefined;
  /**
   * Called when a peer sends a `bind` frame, which makes a new connection that peer's current one. The frame
   * shows that the peer is up.
   */
  memberSeen(id: NodeId): void;
  /** Called when a peer sends a `reverse` frame. The callee must call `setHandlers` immediately. */
  reversed(id: NodeId, connection: Connection): void;
  /** Like `reversed`, for a connection that begins with the datagram `first`. */
  datagrams(connection: Connection, first: Uint8Array): void;
}

/**
 * The certificates that this node presents to clients, and the roots against which it verifies client
 * certificates.
 */
export interface ServerCredentials {
  readonly tls: TlsSettings;
  readonly roots: FleetRoots;
  /** The PEM certificates sent to guests, newest root first. */
  readonly greeting: string;
}

/**
 * Maximum number of unauthenticated connections. At the limit, the oldest is closed, so that idle connections
 * cannot lock out fleet members.
 */
const unauthenticatedMax = 128;
const authTimeoutMs = 5_000;
const joinBytesMax = 8 * 1024;
const idleMs = 90_000;
const quietStreamMs = 4_000;
/** Retry delay if another process took the port while the listener was being replaced. */
const relistenMs = 50;
/** Fits an MTU of 1280, so that a line that silently drops large packets does not stall a connection. */
const segmentBytesMax = 1_220;

interface Accepted {
  readonly socket: TlsSocket;
  readonly remoteAddress: string;
  connection: Connection | undefined;
  session: ServerSession | undefined;
  peer: NodeId | undefined;
  deadline: ReturnType<typeof setTimeout> | undefined;
}

interface Bound {
  readonly host: string;
  readonly port: number;
  listener: Bun.TCPSocketListener<Accepted>;
}

export class Acceptor {
  readonly #ports: AcceptorPorts;
  #credentials: ServerCredentials;
  readonly #bound: Bound[] = [];
  readonly #accepted = new Set<Accepted>();
  readonly #newest = new Map<NodeId, Connection>();
  readonly #unauthenticated = new Set<Accepted>();
  readonly #joins = new JoinRateLimit<Accepted>();
  readonly #refusals: JoinRefusals;

  constructor(ports: AcceptorPorts, credentials: ServerCredentials) {
    this.#ports = ports;
    this.#refusals = new JoinRefusals(ports.logger);
    this.#credentials = credentials;
  }

  /** The number of open connections, authenticated or not. */
  get size(): number {
    return this.#accepted.size;
  }

  /** Starts listening and returns the port. Throws if the address is in use. */
  listen(host: string, port: number): number {
    const listener = this.#listener(host, port);
    this.#bound.push({ host, port: listener.port, listener });
    return listener.port;
  }

  /**
   * Applies the credentials of a key rotation. A listener's certificate cannot be changed, so
   * each listener is replaced synchronously. Existing connections stay open unless `isMember` rejects their
   * peer.
   */
  change(credentials: ServerCredentials, isMember: (peer: NodeId) => boolean): void {
    this.#credentials = credentials;
    for (const bound of this.#bound) {
      bound.listener.stop(false);
      this.#listenAgain(bound);
    }
    for (const { peer, connection } of [...this.#accepted])
      if (peer !== undefined && !isMember(peer)) connection?.close("the fleet's keys have changed");
  }

  #listenAgain(bound: Bound): void {
    try {
      bound.listener = this.#listener(bound.host, bound.port);
    } catch (error) {
      this.#ports.logger.error(
        "cannot listen for other nodes after a key rotation: another process may have taken the port; retrying",
        {
          port: bound.port,
          error: String(error),
        },
      );
      setTimeout(() => {
        if (this.#bound.includes(bound)) this.#listenAgain(bound);
      }, relistenMs);
    }
  }

  #listener(host: string, port: number): Bun.TCPSocketListener<Accepted> {
    const listener = Bun.listen<Accepted>({
      hostname: host,
      port,
      tls: this.#credentials.tls,
      socket: {
        open: (socket) => {
          socket.setNoDelay(true);
          socket.data = this.#open(socket, socket.remoteAddress);
        },
        handshake: (socket, isComplete) => {
          // A failed handshake may leave a certificate whose key the client does not have.
          if (isComplete) this.#handshake(socket.data);
        },
        data: (socket, bytes) => this.#received(socket.data, bytes),
        drain: (socket) => socket.data.connection?.drained(),
        close: (socket) => this.#closed(socket.data),
        error: (socket, error) => {
          this.#ports.logger.debug("an accepted connection failed", { error: error.message });
          socket.terminate();
        },
      },
    });
    if ("fd" in listener && typeof listener.fd === "number")
      setTcpLimit(listener.fd, "segment", segmentBytesMax);
    return listener;
  }

  /** Serves a client of another listener. `startTls` begins the handshake on the client's stream. */
  accept(
    remoteAddress: string,
    startTls: (settings: TlsSettings, events: TlsSocketEvents) => TlsSocket,
  ): void {
    const socket = startTls(this.#credentials.tls, {
      handshake: () => this.#handshake(accepted),
      data: (bytes) => this.#received(accepted, bytes),
      drain: () => accepted.connection?.drained(),
      close: () => this.#closed(accepted),
    });
    const accepted = this.#open(socket, remoteAddress);
  }

  /** Releases a port that `listen` returned. */
  unlisten(port: number): void {
    for (const bound of this.#bound.filter((one) => one.port === port)) {
      bound.listener.stop(true);
      this.#bound.splice(this.#bound.indexOf(bound), 1);
    }
  }

  /** Pings quiet connections and closes idle ones. `nowMs` is from `performance.now()`. */
  sweep(nowMs: number): void {
    this.#refusals.sweep(nowMs);
    for (const { connection, session } of this.#accepted) {
      if (connection === undefined || session === undefined) continue;
      const quietMs = nowMs - connection.receivedAtMs;
      if (session.hasStreams && quietMs > quietStreamMs) connection.check();
      if (!session.isBusy && quietMs > idleMs) connection.close("idle");
    }
  }

  close(): void {
    for (const { listener } of this.#bound.splice(0)) listener.stop(true);
    this.#joins.close();
    for (const { socket, connection, deadline } of [...this.#accepted]) {
      clearTimeout(deadline);
      if (connection === undefined) socket.terminate();
      else connection.close("the transport is closed");
    }
  }

  #open(socket: TlsSocket, remoteAddress: string): Accepted {
    const accepted: Accepted = {
      socket,
      remoteAddress,
      connection: undefined,
      session: undefined,
      peer: undefined,
      deadline: undefined,
    };
    this.#accepted.add(accepted);
    const [oldest] = this.#unauthenticated;
    if (oldest !== undefined && this.#unauthenticated.size >= unauthenticatedMax) {
      this.#clearUnauthenticated(oldest);
      oldest.socket.terminate();
    }
    this.#unauthenticated.add(accepted);
    this.#setDeadline(accepted);
    return accepted;
  }

  #received({ socket, connection }: Accepted, bytes: Uint8Array): void {
    if (connection === undefined) socket.terminate();
    else connection.received(bytes);
  }

  #setDeadline(accepted: Accepted): void {
    clearTimeout(accepted.deadline);
    accepted.deadline = setTimeout(() => accepted.socket.terminate(), authTimeoutMs);
  }

  #handshake(accepted: Accepted): void {
    const { socket } = accepted;
    const certificate: X509Certificate | undefined = socket.getPeerX509Certificate();
    if (certificate === undefined) {
      const guest = this.#guest(accepted);
      accepted.connection = new Connection(socket, guest, joinBytesMax);
      // Send the fleet's root certificates, so that the guest can verify the fleet before revealing the
      // invite.
      accepted.connection.send("urgent", frameTypes.root, 0, encodeText(this.#credentials.greeting));
      return;
    }
    const verdict = this.#credentials.roots.memberOf(certificate);
    if ("fault" in verdict) {
      const refusing = new Connection(socket, this.#noopEvents(), joinBytesMax);
      refusing.send("urgent", frameTypes.refuse, 0, encodeText(verdict.fault));
      refusing.close("refused");
      return;
    }
    this.#admit(accepted, socket, verdict.id);
  }

  #admit(accepted: Accepted, socket: TlsSocket, peer: NodeId): void {
    this.#clearUnauthenticated(accepted);
    let isFirst = true;
    const connection: Connection = new Connection(socket, {
      message: (message) => {
        if (isFirst && message.type === frameTypes.reverse) {
          accepted.session = undefined;
          this.#ports.reversed(peer, connection);
        } else if (isFirst && message.type === frameTypes.datagram) {
          accepted.session = undefined;
          this.#ports.datagrams(connection, message.body);
        } else session.message(message);
        isFirst = false;
      },
      silent: () => undefined,
      awake: () => undefined,
      closed: (reason) => {
        session.fail(
          new TransportError(`the connection from node ${shortId(peer)} broke: ${reason}`, {
            code: "unreachable",
            peer,
          }),
        );
        if (this.#newest.get(peer) === connection) this.#newest.delete(peer);
      },
    });
    const session: ServerSession = new ServerSession(
      {
        connection,
        handlers: this.#ports.handlers,
        logger: this.#ports.logger,
        isCurrent: () => this.#newest.get(peer) === connection,
        bound: () => {
          this.#newest.set(peer, connection);
          this.#ports.memberSeen(peer);
        },
      },
      { peer },
    );
    accepted.connection = connection;
    accepted.session = session;
    accepted.peer = peer;
    connection.send("urgent", frameTypes.hello, 0, new Uint8Array(protocolVersions));
  }

  #guest(accepted: Accepted): ConnectionEvents {
    let hasRequested = false;
    return {
      ...this.#noopEvents(),
      message: (message) => {
        const { connection } = accepted;
        if (
          connection === undefined ||
          hasRequested ||
          message.type !== frameTypes.join ||
          this.#ports.join === undefined
        ) {
          connection?.close("a client without a certificate may only send a join request");
          return;
        }
        hasRequested = true;
        void this.#join(this.#ports.join, accepted, message.body);
      },
    };
  }

  async #join(join: JoinHandler, accepted: Accepted, request: Uint8Array): Promise<void> {
    const { connection, remoteAddress } = accepted;
    const from = formatAddress(remoteAddress, 0);
    // The authentication deadline limits the time for the guest to send its request, not the time that this
    // node takes to handle it.
    clearTimeout(accepted.deadline);
    await this.#joins.enter(accepted);
    try {
      connection?.send("urgent", frameTypes.joined, 0, await join(request, from));
    } catch (error) {
      this.#refusals.add(from, String(error), performance.now());
      connection?.send("urgent", frameTypes.refuse, refusalOf(error), encodeText(errorMessage(error)));
    }
    if (this.#accepted.has(accepted)) this.#setDeadline(accepted);
  }

  #noopEvents(): ConnectionEvents {
    return {
      message: () => undefined,
      silent: () => undefined,
      awake: () => undefined,
      closed: () => undefined,
    };
  }

  #clearUnauthenticated(accepted: Accepted): void {
    this.#unauthenticated.delete(accepted);
    clearTimeout(accepted.deadline);
  }

  #closed(accepted: Accepted | undefined): void {
    if (accepted === undefined) return;
    this.#accepted.delete(accepted);
    this.#joins.leave(accepted);
    this.#clearUnauthenticated(accepted);
    accepted.connection?.lost("the peer closed the connection");
  }
}

function refusalOf(error: unknown): number {
  if (!(error instanceof Error && "isObjection" in error && error.isObjection === true))
    return joinRefusals.ofMember;
  return "code" in error && error.code === "unsupported" ? joinRefusals.unsupported : joinRefusals.objection;
}
