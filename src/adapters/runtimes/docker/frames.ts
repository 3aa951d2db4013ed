/** The parsers for Docker's output streams. Each yields the complete items of one network read as a batch. */
import type { OutputChunk } from "../monitored/sessions/chunk-queue.ts";

/** A frame's header has the stream number in byte 0, and the payload's length in bytes 4 to 7. */
const headerBytes = 8;
/** The length of a log entry's timestamp, such as `2026-01-02T03:04:05.123456789Z`, and the following space. */
export const timestampBytes = 31;
/** Docker splits longer lines into several entries. */
const entryBytesMax = timestampBytes + 16 * 1024;

/** Parses the multiplexed stdout and stderr of a process without a terminal. */
export async function* frames(source: AsyncIterable<Buffer>): AsyncGenerator<readonly OutputChunk[]> {
  const lengthOf = (rest: Buffer): number =>
    headerBytes + (rest.length < headerBytes ? 0 : rest.readUInt32BE(4));
  for await (const batch of split(source, lengthOf))
    yield batch.map((frame) => ({
      stream: frame[0] === 1 ? "stdout" : "stderr",
      data: frame.subarray(headerBytes),
    }));
}

/** Parses the timestamped log of a container with a terminal, which has no frames. */
export async function* terminalEntries(
  source: AsyncIterable<Buffer>,
): AsyncGenerator<readonly OutputChunk[]> {
  const lengthOf = (rest: Buffer): number =>
    rest.subarray(0, entryBytesMax).indexOf("\n") + 1 || entryBytesMax;
  for await (const batch of split(source, lengthOf)) yield batch.map((data) => ({ stream: "stdout", data }));
}

async function* split(
  source: AsyncIterable<Buffer>,
  lengthOf: (rest: Buffer) => number,
): AsyncGenerator<readonly Buffer[]> {
  let rest: Buffer = Buffer.alloc(0);
  for await (const chunk of source) {
    rest = Buffer.concat([rest, chunk]);
    const batch: Buffer[] = [];
    for (let length = lengthOf(rest); length <= rest.length; length = lengthOf(rest)) {
      batch.push(rest.subarray(0, length));
      rest = rest.subarray(length);
    }
    yield batch;
  }
  if (rest.length > 0) yield [rest];
}
