/** A connection attempt to one address: TCP or WebSocket, TLS, peer verification and the hello frame. */
import type { X509Certificate } from "node:crypto";
import { errorCode, errorMessage } from "../../../model/error-message.ts";
import { isWebSocketAddress } from "../../../model/fleet/websocket-address.ts";
import type { Address } from "../../../ports/transport.ts";
import { parseAddress } from "./address.ts";
import type { LoadStreams } from "./byte-streams.ts";
import { Connection, type ConnectionEvents } from "./connection.ts";
import { decodeText, frameTypes, type Message } from "./frames.ts";
import { certificateName } from "./peer-check.ts";
import type { TlsSocket, TlsSocketEvents, TlsSettings } from "./tls-socket.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";

export interface DialFailure {
  /**
   * `refused`: the machine rejected the connection. `stranger`: the server is not the expected peer, or does
   * not admit this node. `unreachable`: any other failure.
   */
  readonly kind: "refused" | "stranger" | "unreachable";
  readonly detail: string;
  /** The reason that the peer gave for rejecting this node. Set only if the server is the expected peer. */
  readonly verdict?: string;
}

export interface DialOptions {
  readonly address: Address;
  readonly tls: TlsSettings;
  /** Opens WebSocket addresses. */
  readonly streams?: LoadStreams | undefined;
  /** Returns the reason to reject the peer's certificate, or undefined to accept it. */
  readonly fault: (certificate: X509Certificate) => string | undefined;
  /** Timeout from TCP connect to the hello frame. */
  readonly helloMs: number;
  /** Whether to wait for a hello frame. The server sends none to a machine that asks to join. */
  readonly expectsHello: boolean;
  /** Message size limit until `Connection.setHandlers` is called. */
  readonly messageBytesMax: number;
}

export interface DialEvents {
  /** Called when TCP has connected, before it is known whether an agent responds. */
  readonly accepted?: () => void;
  /** Called when the first attempt is refused, before the single retry. */
  readonly refusedOnce?: () => void;
  /**
   * Called with a verified connection. The callee owns the connection and must call `setHandlers` on it
   * immediately.
   */
  connected(connection: Connection): void;
  failed(failure: DialFailure): void;
}

/** The callbacks for the code that opens the socket of an attempt. */
export interface SocketAttempt {
  /** Aborted when the attempt has succeeded, failed or been cancelled. */
  readonly signal: AbortSignal;
  readonly accepted: DialEvents["accepted"];
  readonly refusedOnce: DialEvents["refusedOnce"];
  readonly fail: Fail;
  /** Must be called before any of the socket's `events`. */
  opened(socket: TlsSocket): void;
  readonly events: TlsSocketEvents;
}

/** The lowest and highest supported version of the frame protocol. */
export const protocolVersions: readonly [min: number, max: number] = [1, 1];

/** Delay before retrying a refused connection. An agent briefly closes its listener during a key rotation. */
const listenerChangeMs = 2;

/**
 * Starts dialling. Exactly one of `connected` and `failed` follows, unless the returned function cancels the
 * attempt first.
 */
export function dial(options: DialOptions, events: DialEvents): () => void {
  const over = new AbortController();
  const { signal } = over;
  let socket: TlsSocket | undefined;
  let connection: Connection | undefined;
  let timer: ReturnType<typeof setTimeout> | undefined;
  const end = (): boolean => {
    if (signal.aborted) return false;
    over.abort("the attempt has ended");
    clearTimeout(timer);
    return true;
  };
  const fail: Fail = (kind, detail, verdict) => {
    if (!end()) return;
    socket?.terminate();
    events.failed({ kind, detail, ...omitUndefined({ verdict }) });
  };
  const failLater = (detail: string): void => {
    clearTimeout(timer);
    timer = setTimeout(() => fail("unreachable", detail), options.helloMs);
  };
  const ready = (): void => {
    if (connection !== undefined && end()) events.connected(connection);
  };
  const greeting: ConnectionEvents = {
    message: (message) => greet(message, ready, fail),
    silent: () => undefined,
    awake: () => undefined,
    closed: (reason) => fail("refused", reason),
  };
  const attempt: SocketAttempt = {
    signal,
    fail,
    accepted: events.accepted,
    refusedOnce: events.refusedOnce,
    opened: (opened) => {
      socket = opened;
      if (signal.aborted) opened.terminate();
      else failLater("connected, but timed out waiting for the hello message");
    },
    events: {
      handshake: () => {
        if (signal.aborted || socket === undefined) return;
        const certificate = socket.getPeerX509Certificate();
        if (certificate === undefined) return fail("refused", "TLS failed: no certificate");
        const fault = options.fault(certificate);
        if (fault !== undefined) return fail("stranger", fault);
        connection = new Connection(socket, greeting, options.messageBytesMax);
        if (!options.expectsHello) ready();
      },
      data: (bytes) => (connection === undefined ? socket?.terminate() : connection.received(bytes)),
      drain: () => connection?.drained(),
      close: () => {
        connection?.lost("the peer closed the connection");
        fail("refused", "the peer closed the connection");
      },
    },
  };
  if (options.streams !== undefined && isWebSocketAddress(options.address)) {
    failLater("timed out while connecting");
    Promise.all([options.streams(), import("./stream-dial.ts")])
      .then(([streams, { connectStream }]) => connectStream(streams, options, attempt))
      .catch((error: unknown) => fail("unreachable", errorMessage(error)));
  } else connectTcp(options, attempt, false);
  return () => {
    if (end()) socket?.terminate();
  };
}

function connectTcp(options: DialOptions, attempt: SocketAttempt, isSecond: boolean): void {
  const { signal, events, fail } = attempt;
  const target = parseAddress(options.address);
  if (target === undefined) {
    queueMicrotask(() => fail("unreachable", `${options.address} is not a valid host:port address`));
    return;
  }
  Bun.connect<undefined>({
    hostname: target.host,
    port: target.port,
    tls: { ...options.tls, serverName: certificateName },
    socket: {
      open: (opened) => {
        opened.setNoDelay(true);
        if (!signal.aborted) attempt.accepted?.();
        attempt.opened(opened);
      },
      handshake: (_, isComplete, error) =>
        isComplete ? events.handshake() : fail("refused", `TLS failed: ${error?.message ?? "no handshake"}`),
      data: (_, bytes) => events.data(bytes),
      drain: () => events.drain(),
      close: () => events.close(),
      error: (broken) => {
        broken.terminate();
      },
      connectError: () => undefined,
    },
  }).catch((error: unknown) => {
    const code = errorCode(error) ?? String(error);
    const isRefused = code === "ECONNREFUSED" || code === "ECONNRESET";
    if (isRefused && !isSecond) {
      attempt.refusedOnce?.();
      setTimeout(() => {
        if (!signal.aborted) connectTcp(options, attempt, true);
      }, listenerChangeMs);
    } else if (code === "ECONNREFUSED") fail("refused", "connection refused");
    else fail("unreachable", `cannot connect (${code})`);
  });
}

type Fail = (kind: DialFailure["kind"], detail: string, verdict?: string) => void;

function greet(message: Message, ready: () => void, fail: Fail): void {
  if (message.type === frameTypes.refuse) {
    const verdict = decodeText(message.body);
    fail("stranger", `the peer refused: ${verdict}`, verdict);
    return;
  }
  const [min, max] = message.body;
  if (message.type !== frameTypes.hello || min === undefined || max === undefined) {
    fail("stranger", "the peer did not send a hello message");
    return;
  }
  if (min > protocolVersions[1] || max < protocolVersions[0])
    fail(
      "stranger",
      `the peer speaks protocol versions ${min} to ${max}, this node ${protocolVersions.join(" to ")}`,
    );
  else ready();
}
