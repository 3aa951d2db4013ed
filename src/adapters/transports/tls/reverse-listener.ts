/**
 * The dialling end of a reverse connection. This node sends a `reverse` frame, the relay responds with
 * `bind`, and this node then serves the relay's requests.
 */
import type { NodeId } from "../../../model/ids.ts";
import type { Logger } from "../../../ports/logger.ts";
import type {
  Address,
  PeerAddress,
  ReverseConnection,
  TransportError,
  TransportHandlers,
} from "../../../ports/transport.ts";
import type { Connection } from "./connection.ts";
import { DialRound } from "./dial-round.ts";
import type { DialEvents } from "./dial.ts";
import { brokenError, closedError, dialError } from "./errors.ts";
import { frameTypes } from "./frames.ts";
import { ServerSession } from "./server-session.ts";
import { timedRequest } from "./timed-request.ts";

export interface ReverseListenerPorts {
  readonly logger: Logger;
  readonly handlers: TransportHandlers;
  dial(address: Address, events: DialEvents): () => void;
  /** Called when the relay has adopted the connection, before its first request. */
  adopted(): void;
}

/** A quiet connection is pinged this often, which keeps NAT mappings alive and detects a dead relay. */
const keepaliveMs = 1_000;

export class ReverseListener implements ReverseConnection {
  readonly relay: NodeId;
  readonly #ports: ReverseListenerPorts;
  readonly #round: DialRound;
  readonly #adopted = Promise.withResolvers<void>();
  readonly #ended = Promise.withResolvers<void>();
  #connection: Connection | undefined;
  #keepalive: ReturnType<typeof setInterval> | undefined;

  constructor(ports: ReverseListenerPorts, relay: PeerAddress) {
    this.#ports = ports;
    this.relay = relay.id;
    this.#round = new DialRound(
      {
        dial: (address, events) => ports.dial(address, events),
        connected: (connection) => this.#serve(connection),
        failed: (failure) => this.#end(dialError(relay.id, failure)),
      },
      relay.addresses,
    );
  }

  get closed(): Promise<void> {
    return this.#ended.promise;
  }

  /** Resolves when the relay has adopted the connection. Rejects with TransportError. */
  start(timeoutMs: number): Promise<void> {
    return timedRequest<void>(this.relay, timeoutMs, (response) => {
      this.#adopted.promise.then(
        () => response.resolve(),
        (error: TransportError) => response.reject(error),
      );
      this.#round.start();
      return () => this.close();
    });
  }

  close(): void {
    this.#end(closedError());
    this.#connection?.close("this node closed the reverse connection");
  }

  #serve(connection: Connection): void {
    this.#connection = connection;
    const { handlers, logger } = this.#ports;
    const bound = (): void => {
      this.#ports.adopted();
      this.#adopted.resolve();
    };
    const session = new ServerSession(
      { connection, handlers, logger, isCurrent: () => true, bound },
      { peer: this.relay },
    );
    connection.setHandlers({
      message: (message) => session.message(message),
      silent: () => undefined,
      awake: () => undefined,
      mayStall: () => session.hasStreams,
      closed: (reason) => {
        const error = brokenError(this.relay, reason);
        session.fail(error);
        this.#end(error);
      },
    });
    connection.send("urgent", frameTypes.reverse, 0, new Uint8Array());
    this.#keepalive = setInterval(() => {
      if (performance.now() - connection.receivedAtMs > keepaliveMs / 2) connection.check();
    }, keepaliveMs).unref();
  }

  #end(error: TransportError): void {
    this.#round.cancel();
    clearInterval(this.#keepalive);
    this.#adopted.reject(error);
    this.#ended.resolve();
  }
}
