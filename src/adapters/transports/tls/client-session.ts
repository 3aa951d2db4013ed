/**
 * The client end of a connection to one peer, with its posts (one-way messages), pending calls and open
 * streams.
 */
import { shortId, type NodeId } from "../../../model/ids.ts";
import { TransportError } from "../../../ports/transport.ts";
import type { StreamEnd } from "../stream-end.ts";
import type { Connection } from "./connection.ts";
import { FrameError, decodeText, encodeNamed, frameTypes, fragmentBytes, type Message } from "./frames.ts";
import { SessionStreams } from "./session-streams.ts";

/**
 * New posts are dropped while this many bytes are unsent. Posts that are already queued are never dropped.
 */
export const postQueueBytesMax = 8 * 1024 * 1024;
/** Calls and stream opens fail immediately while this many bytes are unsent. */
const callQueueBytesMax = 64 * 1024 * 1024;
const idsEnd = 0x1_0000_0000;

export interface PendingResponse<T> {
  resolve(value: T): void;
  reject(error: TransportError): void;
}

export class ClientSession {
  readonly connection: Connection;
  readonly #peer: NodeId;
  readonly #calls = new Map<number, PendingResponse<Uint8Array>>();
  readonly #opens = new Map<number, PendingResponse<StreamEnd>>();
  readonly #streams: SessionStreams;
  #nextId = 1;

  constructor(connection: Connection, peer: NodeId) {
    this.connection = connection;
    this.#peer = peer;
    this.#streams = new SessionStreams(connection);
  }

  /** True if any call or stream is active on this connection. */
  get isBusy(): boolean {
    return this.#calls.size + this.#opens.size + this.#streams.size > 0;
  }

  get hasStreams(): boolean {
    return this.#streams.size > 0;
  }

  post(channel: string, payload: Uint8Array): void {
    if (
      this.connection.queuedBytes + payload.byteLength > postQueueBytesMax &&
      this.connection.queuedBytes > 0
    )
      return;
    this.connection.send("urgent", frameTypes.post, this.#freshId(), encodeNamed(channel), payload);
  }

  /** Sends a call. Returns a function that cancels the call, after which a late response is ignored. */
  call(method: string, payload: Uint8Array, pending: PendingResponse<Uint8Array>): () => void {
    if (!this.#fitsInQueue(payload)) {
      pending.reject(this.#queueFullError());
      return () => undefined;
    }
    const id = this.#freshId();
    this.#calls.set(id, pending);
    const lane = payload.byteLength > fragmentBytes ? "bulk" : "urgent";
    this.connection.send(lane, frameTypes.call, id, encodeNamed(method), payload);
    return () => this.#calls.delete(id);
  }

  /** Opens a stream. Returns a function that aborts the pending open. */
  open(method: string, header: Uint8Array, pending: PendingResponse<StreamEnd>): () => void {
    if (!this.#fitsInQueue(header)) {
      pending.reject(this.#queueFullError());
      return () => undefined;
    }
    const id = this.#freshId();
    this.#opens.set(id, pending);
    this.connection.send("urgent", frameTypes.open, id, encodeNamed(method), header);
    return () => {
      if (this.#opens.delete(id)) this.connection.send("urgent", frameTypes.abort, id, new Uint8Array());
    };
  }

  message(message: Message): void {
    switch (message.type) {
      case frameTypes.answer:
        this.#takeCall(message.id)?.resolve(message.body);
        return;
      case frameTypes.fail: {
        const detail = decodeText(message.body);
        const error = new TransportError(`node ${shortId(this.#peer)} responded with an error: ${detail}`, {
          code: "remote",
          peer: this.#peer,
          detail,
        });
        this.#takeCall(message.id)?.reject(error);
        const open = this.#opens.get(message.id);
        this.#opens.delete(message.id);
        open?.reject(error);
        return;
      }
      case frameTypes.opened: {
        const open = this.#opens.get(message.id);
        if (open === undefined) return;
        this.#opens.delete(message.id);
        open.resolve(this.#streams.create(message.id));
        return;
      }
      default:
        if (!this.#streams.take(message))
          throw new FrameError(`unexpected frame type ${message.type} from the peer node`);
    }
  }

  /** Fails all pending calls and streams after the connection is lost. */
  fail(error: TransportError): void {
    for (const pending of [...this.#calls.values(), ...this.#opens.values()]) pending.reject(error);
    this.#calls.clear();
    this.#opens.clear();
    this.#streams.failAll(error);
  }

  #takeCall(id: number): PendingResponse<Uint8Array> | undefined {
    const pending = this.#calls.get(id);
    this.#calls.delete(id);
    return pending;
  }

  #fitsInQueue(payload: Uint8Array): boolean {
    const { queuedBytes } = this.connection;
    return queuedBytes === 0 || queuedBytes + payload.byteLength <= callQueueBytesMax;
  }

  #queueFullError(): TransportError {
    return new TransportError(`the send queue for node ${shortId(this.#peer)} is full`, {
      code: "unreachable",
      peer: this.#peer,
    });
  }

  #freshId(): number {
    for (;;) {
      const id = this.#nextId;
      this.#nextId = id + 1 === idsEnd ? 1 : id + 1;
      if (!this.#calls.has(id) && !this.#opens.has(id) && !this.#streams.has(id)) return id;
    }
  }
}
