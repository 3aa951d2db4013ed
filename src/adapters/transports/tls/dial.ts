/** One connection attempt to one address: TCP, TLS, peer verification and the hello frame. */
import type { X509Certificate } from "node:crypto";
import type { Address } from "../../../ports/transport.ts";
import { parseAddress } from "./address.ts";
import { Connection, type ConnectionEvents } from "./connection.ts";
import { decodeText, frameTypes, type Message } from "./frames.ts";
import { certificateName } from "./peer-check.ts";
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
  readonly tls: Bun.TLSOptions;
  /** Returns the reason to reject the peer's certificate, or undefined to accept it. */
  readonly fault: (certificate: X509Certificate, isAuthorized: boolean) => string | undefined;
  /** Timeout from TCP connect to the hello frame. */
  readonly helloMs: number;
  /** Whether to wait for a hello frame. The server sends none to a machine that asks to join. */
  readonly expectsHello: boolean;
  /** Message size limit until `Connection.setHandlers` is called. */
  readonly messageBytesMax: number;
}

export interface DialEvents {
  /** Called when TCP has connected, before it is known whether an agent responds. */
  accepted?(): void;
  /** Called when the first attempt is refused, before the single retry. */
  refusedOnce?(): void;
  /**
   * Called with a verified connection. The callee owns the connection and must call `setHandlers` on it
   * immediately.
   */
  connected(connection: Connection): void;
  failed(failure: DialFailure): void;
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
  let isOver = false;
  let socket: Bun.Socket<undefined> | undefined;
  let connection: Connection | undefined;
  let timer: ReturnType<typeof setTimeout> | undefined;
  const end = (): boolean => {
    if (isOver) return false;
    isOver = true;
    clearTimeout(timer);
    return true;
  };
  const fail: Fail = (kind, detail, verdict) => {
    if (!end()) return;
    socket?.terminate();
    events.failed({ kind, detail, ...omitUndefined({ verdict }) });
  };
  const ready = (): void => {
    if (connection !== undefined && end()) events.connected(connection);
  };
  const target = parseAddress(options.address);
  if (target === undefined) {
    queueMicrotask(() => fail("unreachable", `${options.address} is not a valid host:port address`));
    return end;
  }
  const greeting: ConnectionEvents = {
    message: (message) => greet(message, ready, fail),
    silent: () => undefined,
    awake: () => undefined,
    closed: (reason) => fail("refused", reason),
  };
  const connect = (isSecond: boolean): void => {
    Bun.connect<undefined>({
      hostname: target.host,
      port: target.port,
      tls: { ...options.tls, serverName: certificateName },
      socket: {
        open: (opened) => {
          socket = opened;
          if (isOver) {
            opened.terminate();
            return;
          }
          events.accepted?.();
          opened.setNoDelay(true);
          clearTimeout(timer);
          timer = setTimeout(
            () => fail("unreachable", "connected, but timed out waiting for the hello message"),
            options.helloMs,
          );
        },
        handshake: (shaken, _, error) => {
          if (isOver) return;
          if (error !== null && error !== undefined && shaken.getPeerX509Certificate() === undefined) {
            fail("refused", `TLS failed: ${error.message}`);
            return;
          }
          const fault = options.fault(shaken.getPeerX509Certificate(), shaken.authorized);
          if (fault !== undefined) {
            fail("stranger", fault);
            return;
          }
          connection = new Connection(shaken, greeting, options.messageBytesMax);
          if (!options.expectsHello) ready();
        },
        data: (from, bytes) => (connection === undefined ? from.terminate() : connection.received(bytes)),
        drain: () => connection?.drained(),
        close: () => {
          connection?.lost("the peer closed the connection");
          fail("refused", "the peer closed the connection");
        },
        error: (broken) => {
          broken.terminate();
        },
        connectError: () => undefined,
      },
    }).catch((error: unknown) => {
      const code = error instanceof Error && "code" in error ? String(error.code) : String(error);
      const isRefused = code === "ECONNREFUSED" || code === "ECONNRESET";
      if (isRefused && !isSecond) {
        events.refusedOnce?.();
        setTimeout(() => {
          if (!isOver) connect(true);
        }, listenerChangeMs);
      } else if (code === "ECONNREFUSED") fail("refused", "connection refused");
      else fail("unreachable", `cannot connect (${code})`);
    });
  };
  connect(false);
  return () => {
    if (end()) socket?.terminate();
  };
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
