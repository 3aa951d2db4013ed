/** The two ends of a stream of log batches between nodes. */
import type { NodeId } from "../../model/ids.ts";
import type { Logger } from "../../ports/logger.ts";
import type { Duplex } from "../../ports/transport.ts";
import { MessageStream } from "../peers/message-stream.ts";
import type { Peers } from "../peers/peers.ts";

const openTimeoutMs = 2_000;

/** Yields unchecked messages. Rejects if the node is unreachable or the stream is interrupted. */
export async function* receiveBatches(
  peers: Peers,
  { node, method, header }: { readonly node: NodeId; readonly method: string; readonly header: unknown },
  signal: AbortSignal,
): AsyncGenerator<unknown> {
  const duplex = await peers.open(node, method, header, openTimeoutMs);
  const abort = (): void => duplex.abort();
  signal.addEventListener("abort", abort, { once: true });
  try {
    if (!signal.aborted) yield* new MessageStream(duplex).messages();
  } finally {
    signal.removeEventListener("abort", abort);
    abort();
  }
}

/** Sends batches until they end or the peer disconnects. Never rejects. */
export async function sendBatches(
  { logger }: { readonly logger: Logger },
  duplex: Duplex,
  open: (signal: AbortSignal) => AsyncIterable<unknown>,
): Promise<void> {
  const stream = new MessageStream(duplex);
  const abort = new AbortController();
  try {
    void drain(duplex).finally(() => abort.abort());
    for await (const batch of open(abort.signal)) await stream.send(batch);
    await stream.finish();
  } catch (error) {
    logger.debug("log stream ended", { error: String(error) });
    duplex.abort();
  } finally {
    abort.abort();
  }
}

async function drain(duplex: Duplex): Promise<void> {
  const reader = duplex.incoming[Symbol.asyncIterator]();
  try {
    while ((await reader.next()).done !== true);
  } catch {
    // The peer has disconnected. Treat that like a clean close.
  }
}
