/**
 * The server end of a connection from one authenticated peer. Dispatches incoming messages to the handlers.
 */
import { errorMessage } from "../../../model/error-message.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { Logger } from "../../../ports/logger.ts";
import { frameBytesMax, type TransportError, type TransportHandlers } from "../../../ports/transport.ts";
import type { Connection } from "./connection.ts";
import { FrameError, decodeNamed, encodeText, fragmentBytes, frameTypes, type Message } from "./frames.ts";
import { SessionStreams } from "./session-streams.ts";

/** Limits on concurrent calls and streams per peer connection. Requests beyond them get an error. */
const callsMax = 1_024;
const streamsMax = 1_024;
/** A peer with this many bytes of unread responses is disconnected. */
const responseBytesMax = 128 * 1024 * 1024;
const errorTextMax = 4_096;

export interface ServerSessionPorts {
  readonly connection: Connection;
  readonly handlers: TransportHandlers;
  readonly logger: Logger;
  /**
   * Returns false once the peer has a newer connection. From then on, posts (one-way messages) on this
   * connection are ignored, so that they cannot arrive out of order.
   */
  isCurrent(): boolean;
  bound(): void;
}

export class ServerSession {
  readonly #ports: ServerSessionPorts;
  readonly #peer: NodeId;
  readonly #streams: SessionStreams;
  #calls = 0;

  constructor(ports: ServerSessionPorts, options: { readonly peer: NodeId }) {
    this.#ports = ports;
    this.#peer = options.peer;
    this.#streams = new SessionStreams(ports.connection);
  }

  get hasStreams(): boolean {
    return this.#streams.size > 0;
  }

  get isBusy(): boolean {
    return this.#calls > 0 || this.#streams.size > 0;
  }

  message(message: Message): void {
    switch (message.type) {
      case frameTypes.bind:
        this.#ports.bound();
        return;
      case frameTypes.post: {
        const { name, payload } = decodeNamed(message.body);
        if (this.#ports.isCurrent())
          this.#guarded("post", () => this.#ports.handlers.post(this.#peer, name, payload));
        return;
      }
      case frameTypes.call:
        this.#call(message);
        return;
      case frameTypes.open:
        this.#open(message);
        return;
      default:
        if (!this.#streams.take(message))
          throw new FrameError(`unexpected frame type ${message.type} from the peer node`);
    }
  }

  fail(error: TransportError): void {
    this.#streams.failAll(error);
  }

  #call(message: Message): void {
    const { name, payload } = decodeNamed(message.body);
    if (this.#calls >= callsMax) {
      this.#refuse(message.id, `more than ${callsMax} calls at once`);
      return;
    }
    this.#calls += 1;
    const handle = async (): Promise<void> => {
      try {
        this.#respond(message.id, await this.#ports.handlers.call(this.#peer, name, payload));
      } catch (error) {
        this.#refuse(message.id, errorMessage(error));
      } finally {
        this.#calls -= 1;
      }
    };
    void handle();
  }

  #respond(id: number, response: Uint8Array): void {
    if (response.byteLength > frameBytesMax) {
      this.#refuse(id, `the response of ${response.byteLength} bytes is too large`);
      return;
    }
    const { connection } = this.#ports;
    if (connection.queuedBytes + response.byteLength > responseBytesMax) {
      connection.abort("the peer is not reading its responses");
      return;
    }
    connection.send(response.byteLength > fragmentBytes ? "bulk" : "urgent", frameTypes.answer, id, response);
  }

  #refuse(id: number, detail: string): void {
    this.#ports.connection.send("urgent", frameTypes.fail, id, encodeText(detail.slice(0, errorTextMax)));
  }

  #open(message: Message): void {
    const { name, payload } = decodeNamed(message.body);
    if (this.#streams.has(message.id)) throw new FrameError("the peer opened the same stream twice");
    if (this.#streams.size >= streamsMax) {
      this.#refuse(message.id, `more than ${streamsMax} streams at once`);
      return;
    }
    const stream = this.#streams.create(message.id);
    this.#ports.connection.send("urgent", frameTypes.opened, message.id, new Uint8Array());
    this.#guarded(
      "open",
      () => this.#ports.handlers.open(this.#peer, name, payload, stream),
      () => stream.abort(),
    );
  }

  /** Runs a handler, and logs any exception instead of letting it escape into the socket callback. */
  #guarded(what: string, run: () => void, otherwise?: () => void): void {
    try {
      run();
    } catch (error) {
      this.#ports.logger.error("a handler for a message from another node threw an exception", {
        handler: what,
        peer: this.#peer,
        error: String(error),
      });
      otherwise?.();
    }
  }
}
