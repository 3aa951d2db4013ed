/**
 * The open streams of one connection. Converts between stream signals and frames. The client assigns stream
 * IDs.
 */
import type { TransportError } from "../../../ports/transport.ts";
import { StreamEnd, type StreamSignal } from "../stream-end.ts";
import type { Connection } from "./connection.ts";
import { FrameError, frameTypes, type Message } from "./frames.ts";

const empty = new Uint8Array();

export class SessionStreams {
  readonly #connection: Connection;
  readonly #ends = new Map<number, StreamEnd>();

  constructor(connection: Connection) {
    this.#connection = connection;
  }

  get size(): number {
    return this.#ends.size;
  }

  has(id: number): boolean {
    return this.#ends.has(id);
  }

  create(id: number): StreamEnd {
    const end = new StreamEnd({
      send: (signal) => this.#send(id, signal),
      ended: () => this.#ends.delete(id),
    });
    this.#ends.set(id, end);
    return end;
  }

  /** Returns true if the message was a stream frame. Frames for a closed stream are ignored. */
  take(message: Message): boolean {
    const signal = signalOf(message);
    if (signal === undefined) return false;
    this.#ends.get(message.id)?.receive(signal);
    return true;
  }

  failAll(error: TransportError): void {
    for (const end of [...this.#ends.values()]) end.fail(error);
  }

  #send(id: number, signal: StreamSignal): void {
    switch (signal.kind) {
      case "data":
        // Copy the chunk, because the writer may reuse its buffer as soon as the write resolves.
        this.#connection.send("bulk", frameTypes.data, id, signal.chunk.slice());
        return;
      case "finish":
        // Use the bulk lane, so that this frame follows the chunks.
        this.#connection.send("bulk", frameTypes.finish, id, empty);
        return;
      case "credit": {
        const body = new Uint8Array(4);
        new DataView(body.buffer).setUint32(0, signal.bytes);
        this.#connection.send("urgent", frameTypes.credit, id, body);
        return;
      }
      case "abort":
        this.#connection.send("urgent", frameTypes.abort, id, empty);
    }
  }
}

function signalOf(message: Message): StreamSignal | undefined {
  switch (message.type) {
    case frameTypes.data:
      return { kind: "data", chunk: message.body };
    case frameTypes.finish:
      return { kind: "finish" };
    case frameTypes.abort:
      return { kind: "abort" };
    case frameTypes.credit:
      if (message.body.byteLength !== 4)
        throw new FrameError(
          `the peer node sent a flow-control frame of ${message.body.byteLength} bytes; expected 4 bytes`,
        );
      return {
        kind: "credit",
        bytes: new DataView(message.body.buffer, message.body.byteOffset, 4).getUint32(0),
      };
    default:
      return undefined;
  }
}
