/** A WebSocket as a byte stream, with back-pressure in both directions. */
import { Duplex } from "node:stream";

/** The operations that Bun's client and server WebSockets have in common. */
interface Socket {
  send(bytes: Uint8Array): unknown;
  pause(): unknown;
  resume(): unknown;
  close(): void;
  terminate(): void;
}

export const messageBytesMax = 64 * 1024;
/** `send` buffers without limit, so a write continues only when less than this is unsent. */
export const bufferedBytesMax = 256 * 1024;
/** Bun's client has no drain event. The interval for polling its buffer doubles from 1 ms up to this value. */
const pollMsMax = 32;

export class WebSocketStream extends Duplex {
  readonly #socket: Socket;
  readonly #bufferedBytes: () => number;
  #poll: ReturnType<typeof setTimeout> | undefined;

  constructor(socket: Socket, bufferedBytes: () => number) {
    super({ allowHalfOpen: false });
    this.#socket = socket;
    this.#bufferedBytes = bufferedBytes;
    this.once("end", () => this.destroy());
  }

  /** Passes a message to the reader. A text message closes the stream. */
  received(message: unknown): void {
    if (!(message instanceof Uint8Array)) this.destroy();
    else if (!this.push(message)) this.#socket.pause();
  }

  override _read(): void {
    this.#socket.resume();
  }

  override _write(bytes: Uint8Array, encoding: BufferEncoding, done: () => void): void {
    this.#socket.send(bytes.subarray(0, messageBytesMax));
    const rest = bytes.subarray(messageBytesMax);
    this.#afterDrain(rest.byteLength === 0 ? done : () => this._write(rest, encoding, done), 1);
  }

  override _final(done: () => void): void {
    this.#socket.close();
    done();
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    clearTimeout(this.#poll);
    this.#socket.terminate();
    done(error);
  }

  #afterDrain(done: () => void, pollMs: number): void {
    if (this.#bufferedBytes() < bufferedBytesMax) done();
    else this.#poll = setTimeout(() => this.#afterDrain(done, Math.min(pollMsMax, 2 * pollMs)), pollMs);
  }
}
