/** Message framing over a byte stream: a four-byte length, then MessagePack. */
import type { Duplex } from "../../ports/transport.ts";
import { decode, encode } from "../../wire/encoding/codec.ts";

const headerBytes = 4;
/** Large enough for a batch of log lines or a chunk of terminal output. A larger message is an error. */
const messageBytesMax = 4 * 1024 * 1024;

export class MessageStream {
  readonly #stream: Duplex;

  constructor(stream: Duplex) {
    this.#stream = stream;
  }

  async send(message: unknown): Promise<void> {
    const body = encode(message);
    const frame = new Uint8Array(headerBytes + body.byteLength);
    new DataView(frame.buffer).setUint32(0, body.byteLength);
    frame.set(body, headerBytes);
    await this.#stream.write(frame);
  }

  async finish(): Promise<void> {
    await this.#stream.finish();
  }

  abort(): void {
    this.#stream.abort();
  }

  /** Yields messages until the other end finishes. Throws if the stream breaks or contains invalid data. */
  async *messages(): AsyncGenerator<unknown> {
    let pending = new Uint8Array(0);
    for await (const chunk of this.#stream.incoming) {
      const bytes = new Uint8Array(pending.byteLength + chunk.byteLength);
      bytes.set(pending);
      bytes.set(chunk, pending.byteLength);
      const view = new DataView(bytes.buffer);
      let at = 0;
      while (bytes.byteLength - at >= headerBytes) {
        const length = view.getUint32(at);
        if (length > messageBytesMax)
          throw new Error(
            `a stream message of ${length} bytes exceeds the limit of ${messageBytesMax} bytes`,
          );
        const end = at + headerBytes + length;
        if (end > bytes.byteLength) break;
        yield decode(bytes.subarray(at + headerBytes, end));
        at = end;
      }
      // Copy the remainder once per chunk, not once per message.
      pending = bytes.slice(at);
    }
  }
}

/** A bounded queue with backpressure, for one writer and one reader. */
export class Channel<T> {
  readonly #items: T[] = [];
  readonly #limit: number;
  readonly #weigh: (item: T) => number;
  /** Total weight of the queued items. */
  #weight = 0;
  #isEnded = false;
  #failure: unknown;
  #wakeReader: () => void = () => {};
  #wakeWriters: (() => void)[] = [];

  /** `weigh` returns how much an item counts against the limit. The default is 1. */
  constructor(limit: number, weigh: (item: T) => number = () => 1) {
    this.#limit = limit;
    this.#weigh = weigh;
  }

  /** Waits for free capacity and queues the item. Returns false if the channel has ended. */
  async push(item: T): Promise<boolean> {
    while (this.#weight >= this.#limit && !this.#isEnded) {
      await new Promise<void>((resolve) => this.#wakeWriters.push(resolve));
    }
    if (this.#isEnded) return false;
    this.#items.push(item);
    this.#weight += this.#weigh(item);
    this.#wakeReader();
    return true;
  }

  end(failure?: unknown): void {
    this.#isEnded = true;
    this.#failure ??= failure;
    this.#wakeReader();
    this.#releaseWriters();
  }

  async *read(): AsyncGenerator<T> {
    for (;;) {
      const item = this.#items.shift();
      if (item !== undefined) {
        this.#weight -= this.#weigh(item);
        this.#releaseWriters();
        yield item;
      } else if (this.#isEnded) {
        if (this.#failure !== undefined) throw this.#failure;
        return;
      } else {
        await new Promise<void>((resolve) => (this.#wakeReader = resolve));
      }
    }
  }

  /**
   * Yields all queued items as a batch. Awaits `gathered` before each batch, so that more items can arrive.
   */
  async *readAll(gathered: () => Promise<void>): AsyncGenerator<readonly T[]> {
    for (;;) {
      if (this.#items.length > 0) {
        await gathered();
        const items = this.#items.splice(0);
        this.#weight = 0;
        this.#releaseWriters();
        yield items;
      } else if (this.#isEnded) {
        if (this.#failure !== undefined) throw this.#failure;
        return;
      } else {
        await new Promise<void>((resolve) => (this.#wakeReader = resolve));
      }
    }
  }

  #releaseWriters(): void {
    const writers = this.#wakeWriters;
    this.#wakeWriters = [];
    for (const wake of writers) wake();
  }
}
