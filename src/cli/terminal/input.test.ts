import { expect, test } from "bun:test";
import { checked, spool } from "../../server/http/spooled-archive.ts";
import { runCli } from "../run-cli.ts";
import type { Console } from "./console.ts";

async function* endless(piece: Uint8Array): AsyncGenerator<Uint8Array> {
  for (;;) yield piece;
}

function consoleOf(input: Console["input"], interrupted = new AbortController().signal): Console {
  return { write: async () => {}, writeError: async () => {}, input, interrupted, terminal: undefined };
}

test.each(["apply -f -", "plan -f -", "image load -"])(
  "%s exits at the first signal while it waits for input",
  async (line) => {
    const interruption = new AbortController();
    const next = (): Promise<never> => {
      queueMicrotask(() => interruption.abort());
      return new Promise(() => {});
    };
    const console = consoleOf(() => ({ [Symbol.asyncIterator]: () => ({ next }) }), interruption.signal);
    expect(
      await runCli(line.split(" "), { console, env: { MUSTER_SOCKET: "/nonexistent" }, exitCode: 0 }),
    ).toBe(130);
  },
);

test.each(["\0", "y\n", "7"])("an endless stream of %j is rejected as not being an archive", async (text) => {
  await expect(spool(endless(Buffer.from(text.repeat(100))), "standard input")).rejects.toThrow(
    "not an image archive",
  );
});

test("input that starts like an archive is limited in size", async () => {
  const gzip = Buffer.concat([Bun.gzipSync("a"), Buffer.alloc(1_000)]);
  await expect(Array.fromAsync(checked(endless(gzip), 51_200, "it"))).rejects.toThrow(
    "exceeds the limit of 50Ki",
  );
});
