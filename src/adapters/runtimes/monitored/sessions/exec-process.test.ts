import { expect, test } from "bun:test";
import { setImmediate } from "node:timers/promises";
import { mergeStreams } from "./exec-process.ts";

test("a session with a silent stderr does not keep the output that was read", async () => {
  const stdout = new ReadableStream<Uint8Array>({ pull: (stream) => stream.enqueue(new Uint8Array(16)) });
  const chunks: WeakRef<Uint8Array>[] = [];
  for await (const { data } of mergeStreams({ stdout, stderr: new ReadableStream() }, () => false)) {
    if (chunks.push(new WeakRef(data)) < 1_000) continue;
    await setImmediate();
    Bun.gc(true);
    expect(chunks.filter((chunk) => chunk.deref() !== undefined).length).toBeLessThan(100);
    break;
  }
  expect(chunks).toHaveLength(1_000);
});
