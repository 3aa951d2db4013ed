import { expect, test } from "bun:test";
import { formatFailure, readResult } from "./process.ts";

test.each([
  ["stdout", (at: number) => `{"message_type":"status","seconds_elapsed":${at},"bytes_done":7}`],
  ["stdout", (at: number) => `[0:${at}] 50.00%  1 / 2 packs repacked`],
  ["stderr", (at: number) => `List(key) returned error, retrying after ${at}s: timeout`],
] as const)("a process that prints on %s without progress is killed (%#)", async (stream, line) => {
  const killed = new AbortController();
  async function* output() {
    for (let at = 0; !killed.signal.aborted; at++) {
      yield { stream, data: Buffer.from(`${line(at)}\n`) };
      await new Promise(setImmediate);
    }
  }
  const result = await readResult(
    { output: output(), exitCode: Promise.resolve(137), kill: () => killed.abort() },
    20,
  );
  expect(killed.signal.aborted).toBe(true);
  expect(formatFailure(result)).toStartWith(
    stream === "stdout" ? "the repository has not responded" : "requests to the repository fail",
  );
});
