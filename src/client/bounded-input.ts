/** Reading what may be a pipe or a device: silent for ever, or without an end. */
import { createReadStream } from "node:fs";
import { CommandFailure } from "./failures.ts";

/** Throws CommandFailure at the first signal, also while nothing comes. */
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
        giveUp = () => reject(new CommandFailure({ code: "interrupted", message: "reading was given up" }));
        if (interrupted.aborted) giveUp();
        else iterator.next().then(resolve, reject);
      });
      if (next.done === true) return;
      yield next.value;
    }
  } finally {
    interrupted.removeEventListener("abort", onAbort);
    // Not awaited: it waits for the read that is under way.
    void iterator.return?.().catch(() => undefined);
  }
}

/** To the end, or undefined when that is further than `bytesMax`. `source` is a path, or what is open already. */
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
