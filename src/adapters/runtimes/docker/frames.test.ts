import { expect, test } from "bun:test";
import { frames, terminalEntries, timestampBytes } from "./frames.ts";

async function* inPieces(text: string, size: number): AsyncGenerator<Buffer> {
  for (let at = 0; at < text.length; at += size) yield Buffer.from(text.slice(at, at + size));
}

test.each([1, 5, 9, 100])("frames are reassembled from reads of %d bytes", async (size) => {
  const batches = await Array.fromAsync(
    frames(inPieces("\x01\0\0\0\0\0\0\x03one\x02\0\0\0\0\0\0\x02oh", size)),
  );
  expect(batches.flat().map(({ stream, data }) => `${stream} ${data}`)).toEqual(["stdout one", "stderr oh"]);
});

test("a terminal's log is split at newlines, at Docker's entry size, and at its end", async () => {
  const entries = ["line\n", "x".repeat(16 * 1024), "\n", "last"].map(
    (text) => "t".repeat(timestampBytes) + text,
  );
  const batches = await Array.fromAsync(terminalEntries(inPieces(entries.join(""), 1_000)));
  expect(batches.flat().map(({ data }) => String(data))).toEqual(entries);
});
