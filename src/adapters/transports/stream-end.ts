/**
 * One end of a stream over any ordered link, with credit-based flow control, half-close and abort.
 *
 * The reader grants credit in bytes, and the writer spends it. A chunk may be sent while any credit is left,
 * even if the chunk is larger than that credit. Chunks therefore keep their boundaries, and the reader
 * buffers at most one window plus one chunk.
 */
import { TransportError, frameBytesMax, type Duplex } from "../../ports/transport.ts";

export type StreamSignal =
  | { readonly kind: "data"; readonly chunk: Uint8Array }
  | { readonly kind: "credit"; readonly bytes: number }
  | { readonly kind: "finish" }
  | { readonly kind: "abort" };

export interface StreamEndPorts {
  /** Sends a signal over the link, in order. */
  send(signal: StreamSignal): void;
  /** Called once, when neither end will send anything more. */
  ended(): void;
}

/** The number of bytes by which a writer may be ahead of its reader. */
const streamWindowBytes = 1024 * 1024;

/** A queued write. An undefined `chunk` is the finish signal. */
interface Waiter {
  readonly chunk: Uint8Array | undefined;
  resolve(): void;
  reject(error: TransportError): void;
}

type Reader = {
  resolve(result: IteratorResult<Uint8Array>): void;
  reject(error: TransportError): void;
};

/**
 * Returns the credit that a chunk uses. An empty chunk costs one byte, so that the window also limits the
 * number of empty chunks.
 */
function costOf(chunk: Uint8Array): number {
  return Math.max(1, chunk.byteLength);
}

export class StreamEnd implements Duplex {
  readonly #ports: StreamEndPorts;
  #credit = streamWindowBytes;
  #queue: Uint8Array[] = [];
  #queuedBytes = 0;
  #consumedBytes = 0;
  #writers: Waiter[] = [];
  #reader: Reader | undefined;
  #failure: TransportError | undefined;
  #finishing = false;
  #finishSent = false;
  #finishReceived = false;
  #isOver = false;

  /** Iteration may stop and resume later, with one reader at a time. Call `abort` to discard the rest. */
  readonly incoming: AsyncIterable<Uint8Array> = {
    [Symbol.asyncIterator]: () => ({ next: () => this.#next() }),
  };

  constructor(ports: StreamEndPorts) {
    this.#ports = ports;
  }

  async write(chunk: Uint8Array): Promise<void> {
    if (chunk.byteLength > frameBytesMax)
      throw new TransportError(
        `cannot write ${chunk.byteLength} bytes to the stream: the limit for one write is ${frameBytesMax} bytes`,
        {
          code: "too-large",
          bytes: chunk.byteLength,
          bytesMax: frameBytesMax,
        },
      );
    if (this.#finishing)
      throw new TransportError("cannot write to the stream: its sending side is already closed", {
        code: "closed",
      });
    await this.#enqueue(chunk);
  }

  async finish(): Promise<void> {
    if (this.#finishing || this.#failure !== undefined) return;
    this.#finishing = true;
    await this.#enqueue(undefined);
  }

  abort(): void {
    if (this.#isOver) return;
    this.#ports.send({ kind: "abort" });
    this.#queue = [];
    this.#queuedBytes = 0;
    this.fail(new TransportError("the stream was aborted", { code: "closed" }));
  }

  /** Handles a signal from the other end. */
  receive(signal: StreamSignal): void {
    if (this.#isOver) return;
    switch (signal.kind) {
      case "data":
        this.#receiveChunk(signal.chunk);
        return;
      case "credit":
        this.#credit += signal.bytes;
        this.#pump();
        return;
      case "finish":
        this.#finishReceived = true;
        this.#reader?.resolve({ done: true, value: undefined });
        this.#reader = undefined;
        this.#endWhenBothFinished();
        return;
      case "abort":
        this.fail(new TransportError("the other end aborted the stream", { code: "closed" }));
    }
  }

  /** Fails the stream. Writers get `error` immediately, and the reader gets it after the buffered chunks. */
  fail(error: TransportError): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#failure = error;
    for (const writer of this.#writers.splice(0)) writer.reject(error);
    this.#reader?.reject(error);
    this.#reader = undefined;
    this.#ports.ended();
  }

  #receiveChunk(chunk: Uint8Array): void {
    const reader = this.#reader;
    if (reader !== undefined) {
      this.#reader = undefined;
      this.#grant(chunk);
      reader.resolve({ done: false, value: chunk });
      return;
    }
    if (this.#finishReceived || this.#queuedBytes > streamWindowBytes) {
      this.abort();
      return;
    }
    this.#queue.push(chunk);
    this.#queuedBytes += costOf(chunk);
  }

  #next(): Promise<IteratorResult<Uint8Array>> {
    const chunk = this.#queue.shift();
    if (chunk !== undefined) {
      this.#queuedBytes -= costOf(chunk);
      this.#grant(chunk);
      return Promise.resolve({ done: false, value: chunk });
    }
    if (this.#finishReceived) return Promise.resolve({ done: true, value: undefined });
    if (this.#failure !== undefined) return Promise.reject(this.#failure);
    return new Promise((resolve, reject) => {
      this.#reader = { resolve, reject };
    });
  }

  /** Grants the writer credit for a consumed chunk. Credit is sent in batches of a quarter window. */
  #grant(chunk: Uint8Array): void {
    this.#consumedBytes += costOf(chunk);
    if (this.#isOver || this.#finishReceived || this.#consumedBytes < streamWindowBytes / 4) return;
    this.#ports.send({ kind: "credit", bytes: this.#consumedBytes });
    this.#consumedBytes = 0;
  }

  #enqueue(chunk: Uint8Array | undefined): Promise<void> {
    if (this.#failure !== undefined) return Promise.reject(this.#failure);
    return new Promise<void>((resolve, reject) => {
      this.#writers.push({ chunk, resolve, reject });
      this.#pump();
    });
  }

  #pump(): void {
    for (;;) {
      const next = this.#writers[0];
      if (next === undefined || this.#isOver) return;
      if (next.chunk !== undefined && this.#credit <= 0) return;
      this.#writers.shift();
      if (next.chunk === undefined) {
        this.#finishSent = true;
        this.#ports.send({ kind: "finish" });
        this.#endWhenBothFinished();
      } else {
        this.#credit -= costOf(next.chunk);
        this.#ports.send({ kind: "data", chunk: next.chunk });
      }
      next.resolve();
    }
  }

  #endWhenBothFinished(): void {
    if (!this.#finishSent || !this.#finishReceived || this.#isOver) return;
    this.#isOver = true;
    this.#ports.ended();
  }
}
