/** Bounded, interruptible reads from a pipe or device, which may block forever or never end. */
import { createReadStream } from "node:fs";
import { CommandFailure } from "./failures.ts";

/** Yields the chunks. Throws CommandFailure as soon as the signal aborts, even during a blocked read. */
export async function* untilInterrupted(
  chunks: AsyncIterable<Uint8Array>,
  interrupted: AbortSignal,
): AsyncGenerator<Uint8Array> {
  const iterator = chunks[Symbol.asyncIterator]();
  let giveUp = (): void => {};
  const onAbort = (): void => giveUp();
  interrupted.addEventListener("abort", onAbort);
  try {
    for (;;) {
      const next = await new Promise<IteratorResult<Uint8Array>>((resolve, reject) => {
        giveUp = () =>
          reject(new CommandFailure({ code: "interrupted", message: "reading the input was interrupted" }));
        if (interrupted.aborted) giveUp();
        else iterator.next().then(resolve, reject);
      });
      if (next.done === true) return;
      yield next.value;
    }
  } finally {
    interrupted.removeEventListener("abort", onAbort);
    // Do not await `return`, because it waits for the pending read, which may never finish.
    void iterator.return?.().catch(() => undefined);
  }
}

/** Reads all input, or returns undefined if it exceeds `bytesMax`. `source` is a path or an open stream. */
export async function readAtMost(
  source: string | AsyncIterable<Uint8Array>,
  bytesMax: number,
  interrupted: AbortSignal,
): Promise<Buffer | undefined> {
  const chunks = typeof source === "string" ? createReadStream(source) : source;
  const read: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of untilInterrupted(chunks, interrupted)) {
    bytes += chunk.byteLength;
    if (bytes > bytesMax) return undefined;
    read.push(chunk);
  }
  return Buffer.concat(read);
}

export function streamOf(source: AsyncIterable<Uint8Array>): ReadableStream<Uint8Array> {
  const iterator = source[Symbol.asyncIterator]();
  return new ReadableStream<Uint8Array>({
    async pull(controller) {
      const { done, value } = await iterator.next();
      if (done === true) controller.close();
      else controller.enqueue(value);
    },
    cancel: () => void iterator.return?.().catch(() => undefined),
  });
}
