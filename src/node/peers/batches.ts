/** Batching of an async stream, so that items available at the same time are sent as one message. */
import { type Clock, pause } from "../../ports/clock.ts";
import { Channel } from "./message-stream.ts";

/**
 * Yields batches of up to `max` items, in order, without delaying a batch to fill it. `weigh` returns how
 * much an item counts against `max`; the default is 1.
 */
export async function* inBatches<T>(
  items: AsyncIterable<T>,
  {
    clock,
    max,
    weigh,
  }: { readonly clock: Clock; readonly max: number; readonly weigh?: (item: T) => number },
): AsyncGenerator<readonly T[]> {
  const channel = new Channel<T>(max, weigh);
  const fill = async (): Promise<void> => {
    for await (const item of items) if (!(await channel.push(item))) return;
  };
  fill().then(
    () => channel.end(),
    (error: unknown) => channel.end(error),
  );
  try {
    // Yield to the event loop before each batch, so that the producer can add the items that it already has.
    yield* channel.readAll(() => pause(clock, 0));
  } finally {
    channel.end();
  }
}
