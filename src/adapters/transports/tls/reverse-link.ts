/** The relay's end of a reverse connection: the peer dialled, and this node sends the requests. */
import type { NodeId } from "../../../model/ids.ts";
import type { Duplex, ProbeOutcome, TransportError } from "../../../ports/transport.ts";
import { ClientSession } from "./client-session.ts";
import type { Connection } from "./connection.ts";
import { brokenError } from "./errors.ts";
import { frameTypes } from "./frames.ts";
import { timedRequest } from "./timed-request.ts";

/** The peer pings every second, so a connection that is quiet for this long is checked. */
const quietMs = 3_000;
/** How long a close by the peer counts as a refusal. Exceeds the longest grace period of a stopped agent. */
const refusedMs = 120_000;
/** After a TCP ACK, the connection of a silent peer stays open for this long. */
const ackValidMs = 5_000;
/** The kernel measures the age of an ACK in jiffies, which last up to this long. */
const jiffyMs = 10;

export class ReverseLink {
  readonly #peer: NodeId;
  readonly #connection: Connection;
  readonly #session: ClientSession;

  constructor(connection: Connection, peer: NodeId) {
    this.#peer = peer;
    this.#connection = connection;
    this.#session = new ClientSession(connection, peer);
    connection.setHandlers({
      message: (message) => this.#session.message(message),
      silent: () => undefined,
      awake: () => undefined,
      mayStall: () => this.#session.hasStreams || connection.hasAckWithin(ackValidMs),
      closed: (reason) => this.#session.fail(brokenError(peer, reason)),
    });
    connection.send("urgent", frameTypes.bind, 0, new Uint8Array());
  }

  get isOpen(): boolean {
    return !this.#connection.isClosed;
  }

  post(channel: string, payload: Uint8Array): void {
    this.#session.post(channel, payload);
  }

  call(method: string, payload: Uint8Array, timeoutMs: number): Promise<Uint8Array> {
    return timedRequest(this.#peer, timeoutMs, (response) => this.#session.call(method, payload, response));
  }

  open(method: string, header: Uint8Array, timeoutMs: number): Promise<Duplex> {
    return timedRequest<Duplex>(this.#peer, timeoutMs, (response) =>
      this.#session.open(method, header, response),
    );
  }

  async probe(timeoutMs: number): Promise<ProbeOutcome> {
    const startedAtMs = performance.now();
    if (await this.#connection.responds(timeoutMs)) return "answered";
    if (this.#connection.hasAckWithin(performance.now() - startedAtMs + jiffyMs)) return "accepted";
    return this.#connection.isClosedByPeer ? "refused" : "timeout";
  }

  /** Periodic cleanup, called every few seconds. Returns true if the link can be discarded. */
  sweep(nowMs: number): boolean {
    const sinceMs = nowMs - this.#connection.receivedAtMs;
    if (sinceMs > quietMs) this.#connection.check();
    return !this.isOpen && sinceMs > refusedMs;
  }

  /** Closes the connection, and fails the pending requests with `error`. */
  close(error: TransportError): void {
    this.#session.fail(error);
    this.#connection.close(error.message);
  }
}
