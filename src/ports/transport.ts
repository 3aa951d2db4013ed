/**
 * The port for communication between the nodes of a fleet. It has four mechanisms, from cheapest to most
 * capable:
 * - Datagrams, for gossip.
 * - Posts: ordered one-way messages, for Raft.
 * - Calls: request and response.
 * - Streams, for logs, exec and forwarded requests.
 *
 * A transport is constructed with the node's identity. `start` binds the addresses and registers the
 * handlers, and `close` shuts everything down.
 *
 * Peers are authenticated before any handler runs: `from` is a node ID that the peer has proved it owns in
 * this fleet. A datagram proves only fleet membership, not the sender's identity.
 *
 * Posts to one peer on one channel arrive in order and at most once. They may be dropped if there is no
 * connection, the queue is full or the peer is gone; Raft retries on its own. Calls reject with
 * TransportError, and a call that timed out may still have been executed. Every queue is bounded.
 */
import type { NodeId } from "../model/ids.ts";

/** `host:port` or `[v6]:port`. Datagrams and streams use the same port number. */
export type Address = string;

/**
 * A peer's addresses in order of preference, and its ID. The ID is verified, so that no other node can
 * respond in the peer's place.
 */
export interface PeerAddress {
  readonly id: NodeId;
  readonly addresses: readonly Address[];
}

/** One end of a bidirectional stream, with half-close and abort. */
export interface Duplex {
  /** Yields the peer's chunks until the peer finishes. Throws TransportError if the stream breaks. */
  readonly incoming: AsyncIterable<Uint8Array>;
  /** Sends a chunk, and resolves when the buffer has space for more. Rejects if the stream is broken. */
  write(chunk: Uint8Array): Promise<void>;
  /** Half-closes the stream: this end sends no more chunks. */
  finish(): Promise<void>;
  /** Closes both directions immediately. Idempotent. */
  abort(): void;
}

export interface TransportHandlers {
  datagram(from: Address, payload: Uint8Array): void;
  post(from: NodeId, channel: string, payload: Uint8Array): void;
  /**
   * Returns the response. If the handler throws, the caller gets TransportError `remote` with the error's
   * message.
   */
  call(from: NodeId, method: string, payload: Uint8Array): Promise<Uint8Array>;
  open(from: NodeId, method: string, header: Uint8Array, stream: Duplex): void;
}

/**
 * The result of probing a peer:
 * - `answered`: the agent responded.
 * - `accepted`: the host accepted the connection, but the agent did not respond.
 * - `refused`: the host refused the connection.
 * - `timeout`: nothing responded.
 */
export type ProbeOutcome = "answered" | "accepted" | "refused" | "timeout";

/** A connection that this node dialed, and on which it serves the peer's requests. */
export interface ReverseConnection {
  /** Resolves when the connection has been closed, or the peer has stopped responding. */
  readonly closed: Promise<void>;
  close(): void;
}

export interface Transport {
  start(handlers: TransportHandlers): Promise<void>;
  /** Returns the bound addresses at which other nodes reach this node. */
  addresses(): readonly Address[];
  /** Sends a datagram, best effort. The payload must not exceed `datagramBytesMax`. */
  datagram(to: Address, payload: Uint8Array): void;
  post(to: PeerAddress, channel: string, payload: Uint8Array): void;
  call(
    to: PeerAddress,
    method: string,
    payload: Uint8Array,
    options: { readonly timeoutMs: number },
  ): Promise<Uint8Array>;
  open(
    to: PeerAddress,
    method: string,
    header: Uint8Array,
    options: { readonly timeoutMs: number },
  ): Promise<Duplex>;
  /** Opens a new connection to distinguish a dead host from a dead agent. Never rejects. */
  probe(to: PeerAddress, options: { readonly timeoutMs: number }): Promise<ProbeOutcome>;
  /**
   * Returns the ID of the fleet member at an address, or undefined if nothing responds or the responder is
   * not in this fleet. Never rejects.
   */
  whoIsAt(address: Address, options: { readonly timeoutMs: number }): Promise<NodeId | undefined>;
  /**
   * Opens a reverse connection to `relay`, as `ssh -R` does, and keeps it alive. Rejects with TransportError.
   *
   * The relay then reaches this node by its ID with an empty address list: posts, calls and streams use the
   * newest reverse connection, and fail at once without one. The relay's `probe` returns `answered` if any
   * byte arrives in time, `refused` if this node's machine has recently closed the connection, and otherwise
   * `timeout`. An adapter that sees TCP ACKs returns `accepted` if only this node's kernel responds.
   */
  listenThrough(relay: PeerAddress, options: { readonly timeoutMs: number }): Promise<ReverseConnection>;
  close(): Promise<void>;
}

/** With its seal and the IPv6 and UDP headers, a datagram fits an MTU of 1280. */
export const datagramBytesMax = 1_173;
/** Maximum payload size of a post, a request, a response or a stream chunk. */
export const frameBytesMax = 16 * 1024 * 1024;

export type TransportErrorInfo =
  | { readonly code: "unreachable"; readonly peer: NodeId }
  | { readonly code: "refused"; readonly peer: NodeId }
  | {
      readonly code: "timeout";
      readonly peer: NodeId;
      readonly timeoutMs: number;
    }
  /** The peer responded with an error. `detail` is the error's message. */
  | { readonly code: "remote"; readonly peer: NodeId; readonly detail: string }
  /** The responder is not the expected node, or is not in this fleet. */
  | {
      readonly code: "identity";
      readonly peer: NodeId;
      readonly detail: string;
      /** The peer's own message, if the peer rejected this node. */
      readonly verdict?: string;
    }
  | {
      readonly code: "too-large";
      readonly bytes: number;
      readonly bytesMax: number;
    }
  | { readonly code: "closed" };

export class TransportError extends Error {
  override readonly name = "TransportError";
  readonly info: TransportErrorInfo;
  constructor(message: string, info: TransportErrorInfo, options?: { cause?: unknown }) {
    super(message, options);
    this.info = info;
  }
}
