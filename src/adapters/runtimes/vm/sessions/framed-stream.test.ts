import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { FramedStream } from "./framed-stream.ts";
import { markerOf } from "./session-script.ts";

const marker = markerOf("0123456789abcdef");

test("the output and the exit code do not depend on how the bytes are split", async () => {
  const part = fc.oneof(
    fc.uint8Array(),
    fc.nat(10).map((length) => marker.subarray(0, length)),
  );
  const bytes = fc.array(part).map((parts) => Buffer.concat(parts));
  await fc.assert(
    fc.property(bytes, bytes, fc.integer({ min: 1, max: 50 }), (stale, output, size) => {
      const all = Buffer.concat([stale, marker, output, marker, Buffer.from("042"), stale]);
      const stream = new FramedStream(marker);
      const chunks: Uint8Array[] = [];
      for (let at = 0; at < all.length; at += size) chunks.push(stream.push(all.subarray(at, at + size)));
      expect([Buffer.concat(chunks), stream.exitCode]).toEqual([output, 42]);
    }),
  );
});

test("a flush returns a held byte once", () => {
  const stream = new FramedStream(marker);
  const chunks = [
    stream.push(Uint8Array.of(...marker, 0xf5)),
    stream.flush(),
    stream.flush(),
    stream.push(Uint8Array.of(1)),
  ];
  expect(chunks.map((chunk) => [...chunk])).toEqual([[], [0xf5], [], [1]]);
});

test.each(["999", "-1x"])("the exit code %s counts as 255", (code) => {
  const stream = new FramedStream(marker);
  stream.push(Buffer.concat([marker, marker, Buffer.from(code)]));
  expect(stream.exitCode).toBe(255);
});
