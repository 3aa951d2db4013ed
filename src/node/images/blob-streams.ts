/** Both ends of the stream that carries a byte range of an image blob. */
import { errorMessage } from "../../model/error-message.ts";
import type { NodeId } from "../../model/ids.ts";
import type { BlobId } from "../../model/images/partial-archive.ts";
import { allNamespaces } from "../../model/images/pull-access.ts";
import type { Clock } from "../../ports/clock.ts";
import type { BlobRange, LocalBlobs } from "../../ports/image-store.ts";
import type { Duplex } from "../../ports/transport.ts";
import { decodeAs } from "../../wire/encoding/codec.ts";
import { blobMethod, blobRangeSchema } from "../../wire/rpc/image-blobs.ts";
import type { Peers } from "../peers/peers.ts";
import { withTimeout } from "../turn/with-timeout.ts";

/** A receiver that reads nothing for this long is disconnected, so that the blob can be pruned again. */
const sendTimeoutMs = 60_000;

/** A failure of the sending node or of the connection, as opposed to a local one such as a full disk. */
export class HolderError extends Error {
  override readonly name = "HolderError";
}

export class BlobStreams {
  readonly #ports: { readonly peers: Peers; readonly clock: Clock };
  receivedBytes = 0;

  constructor(ports: { readonly peers: Peers; readonly clock: Clock }) {
    this.#ports = ports;
  }

  /** Without `isOpen`, a pull gets only the blobs of its own repository and namespace. */
  serve(blobs: LocalBlobs, isOpen: boolean): void {
    const { peers, clock } = this.#ports;
    const send = async (header: Uint8Array, stream: Duplex): Promise<void> => {
      const range = decodeAs(blobRangeSchema, header);
      const scopes = range.scopes?.filter((one) => isOpen || one !== allNamespaces);
      for await (const chunk of blobs.read({ ...range, ...(scopes && { scopes }) }))
        await withTimeout(clock, sendTimeoutMs, stream.write(chunk), () => new Error("the receiver stalled"));
      await stream.finish();
    };
    peers.handleStream(blobMethod, (_from, header, stream) => {
      send(header, stream).catch(() => stream.abort());
    });
  }

  /** Reads the last `length` bytes of a blob from all `nodes` at once, and returns the first node to finish. */
  async fastest(
    nodes: readonly NodeId[],
    { digest, size }: BlobId,
    length: number,
    silenceMs: number,
    signal?: AbortSignal,
  ): Promise<NodeId | undefined> {
    const decided = new AbortController();
    const ended = AbortSignal.any([decided.signal, signal ?? decided.signal]);
    const reads = nodes.map(async (node) => {
      let left = length;
      for await (const chunk of this.read(node, { digest, offset: size - length, length }, silenceMs, ended))
        left -= chunk.length;
      if (left > 0) throw new HolderError("the node lacks the blob");
      return node;
    });
    const first = await Promise.any(reads).catch(() => undefined);
    decided.abort();
    return first;
  }

  /** Yields as much of the range as `node` has. Throws HolderError, also after `silenceMs` without data. */
  async *read(
    node: NodeId,
    range: BlobRange,
    silenceMs: number,
    signal: AbortSignal,
  ): AsyncGenerator<Uint8Array> {
    const { peers, clock } = this.#ports;
    const silent = (): Error => new Error(`no data for ${silenceMs} ms`);
    let stream: Duplex | undefined;
    const abort = (): void => stream?.abort();
    signal.addEventListener("abort", abort);
    try {
      stream = await peers.open(node, blobMethod, range, silenceMs);
      signal.throwIfAborted();
      const chunks = stream.incoming[Symbol.asyncIterator]();
      for (let left = range.length; left > 0;) {
        const next = await withTimeout(clock, silenceMs, chunks.next(), silent);
        if (next.done === true) return;
        left -= next.value.length;
        if (left < 0) throw new Error("more data than requested");
        this.receivedBytes += next.value.length;
        yield next.value;
      }
    } catch (error) {
      signal.throwIfAborted();
      throw new HolderError(errorMessage(error), { cause: error });
    } finally {
      signal.removeEventListener("abort", abort);
      abort();
    }
  }
}
