import { expect, test } from "bun:test";
import { constants, createDeflate, inflateSync } from "node:zlib";
import * as fc from "fast-check";
import { rounds, runSeed } from "../../../../test/rounds.ts";
import { PortForward } from "./port-forward.ts";
import { spdyDictionary as dictionary } from "./spdy-dictionary.ts";
import { controlFrame, SpdyDecoder, SpdyEncoder, SpdyError, spdyLimits, word } from "./spdy.ts";

const runs = { seed: runSeed, numRuns: rounds(25, 5_000) };
const decode = (bytes: Uint8Array) => [...new SpdyDecoder().push(bytes)];

/** Returns a SYN_STREAM for each set of headers, compressed in one zlib stream as by a client. */
async function openStreams(all: readonly Record<string, string>[]): Promise<Buffer> {
  const deflate = createDeflate({ dictionary, flush: constants.Z_SYNC_FLUSH });
  const blocks: Buffer[] = [];
  deflate.on("data", (block: Buffer) => blocks.push(block));
  const frames: Buffer[] = [];
  for (const headers of all) {
    const texts = Object.entries(headers)
      .flat()
      .map((text) => Buffer.from(text));
    const plain = Buffer.concat([
      word(texts.length / 2),
      ...texts.flatMap((text) => [word(text.length), text]),
    ]);
    await new Promise((resolve) => deflate.write(plain, resolve));
    frames.push(controlFrame(1, word(2 * frames.length + 1), Buffer.alloc(6), ...blocks.splice(0)));
  }
  deflate.close();
  return Buffer.concat(frames);
}

const connections = (count: number): Record<string, string>[] =>
  Array.from({ length: 2 * count }, (_, index) => ({
    streamtype: index % 2 === 0 ? "error" : "data",
    port: "80",
    requestid: String(index >> 1),
  }));

/** Forwards to ports that never answer. Returns the server's frames, and the slots that it used. */
async function forward(bytes: Uint8Array) {
  const closed = new AbortController();
  const sent: Uint8Array[] = [];
  const slots = { acquired: 0, released: 0 };
  const socket = {
    messages: new Blob([bytes]).stream(),
    closed: closed.signal,
    send: async (message: Uint8Array) => void sent.push(message),
  };
  const ignore = async (): Promise<void> => {};
  const session = {
    write: ignore,
    closeInput: ignore,
    resize: ignore,
    kill: ignore,
    exitCode: Promise.resolve(0),
  };
  await new PortForward(socket, {
    connect: async () => ({ ...session, output: new ReadableStream() }),
    acquireSlot() {
      slots.acquired++;
      return () => slots.released++;
    },
  })
    .run()
    .catch((error: unknown) => expect(error).toBeInstanceOf(SpdyError));
  closed.abort();
  return { frames: decode(Buffer.concat(sent)), ...slots };
}

test("replies form one zlib stream with SPDY's dictionary", () => {
  const encoder = new SpdyEncoder();
  const blocks = Buffer.concat([1, 3, 5].map((stream) => encoder.reply(stream).subarray(12)));
  expect(blocks.readUInt32BE(2)).toBe(0xe3c6a7c2);
  expect(inflateSync(blocks, { dictionary, finishFlush: constants.Z_SYNC_FLUSH })).toEqual(Buffer.alloc(12));
});

test("frames decode alike wherever the messages split them", async () => {
  const headers = fc.array(fc.dictionary(fc.string(), fc.string()), { maxLength: 4 });
  const property = fc.property(
    headers,
    fc.uint8Array(),
    fc.integer({ min: 1, max: 40 }),
    async (all, data, size) => {
      const bytes = Buffer.concat([await openStreams(all), new SpdyEncoder().data(1, data, true)]);
      const decoder = new SpdyDecoder();
      const frames = [];
      for (let at = 0; at < bytes.length; at += size)
        frames.push(...decoder.push(bytes.subarray(at, at + size)));
      expect(frames.pop()).toEqual({ kind: "data", stream: 1, data: Buffer.from(data), isLast: true });
      expect(frames.map((frame) => frame.kind === "open" && [...frame.headers])).toEqual(
        all.map(Object.entries),
      );
    },
  );
  await fc.assert(property, runs);
});

test("headers decode after the zlib window has moved past the dictionary", async () => {
  const all = connections(400);
  const frames = decode(await openStreams(all));
  expect(frames.map((frame) => frame.kind === "open" && Object.fromEntries(frame.headers))).toEqual(all);
});

test("broken input causes only SpdyError, and leaks no connection", async () => {
  const encoder = new SpdyEncoder();
  const valid = Buffer.concat([
    await openStreams(connections(2)),
    encoder.data(3, word(7)),
    encoder.ping(1),
    encoder.refuse(7),
  ]);
  const mutated = fc
    .array(fc.tuple(fc.nat(valid.length - 1), fc.nat(255)), { maxLength: 4 })
    .map((changes) => {
      const bytes = Buffer.from(valid);
      for (const [at, byte] of changes) bytes[at] = byte;
      return bytes;
    });
  const appended = fc
    .tuple(fc.nat(10), fc.uint8Array({ maxLength: 30 }))
    .map((frame) => Buffer.concat([valid, controlFrame(...frame)]));
  const property = fc.property(fc.oneof(mutated, appended, fc.uint8Array()), async (bytes) => {
    const { acquired, released } = await forward(bytes);
    expect(released).toBe(acquired);
  });
  await fc.assert(property, { ...runs, numRuns: 5 * runs.numRuns });
});

test("an oversized frame is refused by its head, and oversized headers while they inflate", async () => {
  expect(() => decode(Buffer.concat([word(1), word(spdyLimits.frameBytes + 1)]))).toThrow("a frame exceeds");
  const large = await openStreams([{ port: "0".repeat(spdyLimits.headerBytes) }]);
  expect(() => decode(large)).toThrow(`exceeds ${spdyLimits.headerBytes} bytes`);
});

test("streams beyond the limit are refused", async () => {
  const { frames, acquired } = await forward(await openStreams(connections(spdyLimits.streams / 2 + 1)));
  expect([acquired, frames.map(({ kind }) => kind)]).toEqual([spdyLimits.streams / 2, ["reset", "reset"]]);
});
