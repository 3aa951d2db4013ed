import { expect, test } from "bun:test";
import type { Duplex } from "../../ports/transport.ts";
import { Channel, MessageStream } from "./message-stream.ts";

/** A loopback stream that returns the written bytes in chunks of `size`. */
class Loop implements Duplex {
  readonly #size: number;
  readonly bytes: number[] = [];
  isFinished = false;

  constructor(size: number) {
    this.#size = size;
  }

  async write(chunk: Uint8Array): Promise<void> {
    this.bytes.push(...chunk);
  }

  async finish(): Promise<void> {
    this.isFinished = true;
  }

  abort(): void {}

  get incoming(): AsyncIterable<Uint8Array> {
    return this.#pieces();
  }

  async *#pieces(): AsyncGenerator<Uint8Array> {
    for (let at = 0; at < this.bytes.length; at += this.#size)
      yield Uint8Array.from(this.bytes.slice(at, at + this.#size));
  }
}

async function all(stream: MessageStream): Promise<unknown[]> {
  const messages: unknown[] = [];
  for await (const message of stream.messages()) messages.push(message);
  return messages;
}

test.each([1, 3, 7, 1_000])("messages are reassembled in order from chunks of %d bytes", async (size) => {
  const stream = new MessageStream(new Loop(size));
  const sent = [{ a: 1 }, "two", { list: [1, 2, 3] }, ""];
  for (const message of sent) await stream.send(message);
  expect(await all(stream)).toEqual(sent);
});

test("an oversized length is rejected without waiting for the body", async () => {
  const loop = new Loop(64);
  await loop.write(Uint8Array.of(0x7f, 0xff, 0xff, 0xff, 1));
  await expect(all(new MessageStream(loop))).rejects.toThrow("exceeds");
});

test("a full channel blocks the writer until the reader takes an item", async () => {
  const channel = new Channel<number>(2);
  const pushed: number[] = [];
  const writing = (async () => {
    for (const item of [1, 2, 3, 4]) if (await channel.push(item)) pushed.push(item);
    channel.end();
  })();
  await Promise.resolve();
  const read: number[] = [];
  for await (const item of channel.read()) {
    expect(pushed.length).toBeLessThanOrEqual(read.length + 3);
    read.push(item);
  }
  await writing;
  expect(read).toEqual([1, 2, 3, 4]);
});

test("an item counts against the limit by its weight", async () => {
  const channel = new Channel<number>(4, (weight) => weight);
  for (const item of [3, 5]) await channel.push(item);
  let isTaken = false;
  const waiting = channel.push(1).then(() => (isTaken = true));
  const items = channel.read();
  expect((await items.next()).value).toBe(3);
  await Promise.resolve();
  expect(isTaken).toBe(false);
  expect((await items.next()).value).toBe(5);
  await waiting;
  expect((await items.next()).value).toBe(1);
});

test("an ended channel rejects new items and passes its error to the reader", async () => {
  const channel = new Channel<number>(1);
  await channel.push(1);
  const waiting = channel.push(2);
  channel.end(new Error("broken"));
  expect(await waiting).toBe(false);
  const lines = channel.read();
  expect((await lines.next()).value).toBe(1);
  await expect(lines.next()).rejects.toThrow("broken");
});
