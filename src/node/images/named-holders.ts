/** Reads the blobs of one image from a given list of nodes, for an image that no registry has. */
import { shortId, type NodeId } from "../../model/ids.ts";
import type { BlobId } from "../../model/images/partial-archive.ts";
import { ImageError, type BlobHolders } from "../../ports/image-store.ts";
import { HolderError, type BlobStreams } from "./blob-streams.ts";

/** The part of the membership module that transfers use. */
export interface Members {
  record(id: NodeId): { readonly name: string; readonly status: string } | undefined;
  minRoundTripMs(id: NodeId): number | undefined;
}

export interface NamedHoldersPorts {
  readonly discovery: { readonly isPartial: boolean };
  readonly streams: BlobStreams;
  readonly membership: Members;
}

/** The first round skips a silent node quickly. The second round allows for a slow link or disk. */
const silencesMs = [3_000, 30_000] as const;
const queryTimeoutMs = 10_000;
const sampleBytes = 256 * 1024;
/** For a smaller blob, the samples would cost more than they save. */
const sampledBlobBytesMin = 8 * sampleBytes;

export class NamedHolders implements BlobHolders {
  readonly #ports: NamedHoldersPorts;
  readonly #image: string;
  /** In order of preference. A node that fails moves to the end. */
  #nodes: readonly NodeId[];

  constructor(ports: NamedHoldersPorts, image: string, nodes: readonly NodeId[]) {
    this.#ports = ports;
    this.#image = image;
    this.#nodes = nodes;
  }

  async preferFastest(blob: BlobId, signal: AbortSignal): Promise<void> {
    const nodes = this.#nodes.filter((node) => isUp(this.#ports, node));
    if (nodes.length < 2 || blob.size < sampledBlobBytesMin) return;
    const first = await this.#ports.streams.fastest(nodes, blob, sampleBytes, silencesMs[0], signal);
    if (first !== undefined) this.#nodes = [...new Set([first, ...this.#nodes])];
  }

  async has(digest: string, signal: AbortSignal): Promise<boolean> {
    const failures = new Map<NodeId, string>();
    const queries = this.#nodes
      .filter((node) => isUp(this.#ports, node))
      .map(async (node) => {
        const firstByte = this.#ports.streams.read(
          node,
          { digest, offset: 0, length: 1 },
          queryTimeoutMs,
          signal,
        );
        try {
          return (await Array.fromAsync(firstByte)).length > 0;
        } catch (error) {
          if (!(error instanceof HolderError)) throw error;
          failures.set(node, error.message);
          return false;
        }
      });
    const responses = await Promise.all(queries);
    if (failures.size === responses.length) throw this.#unavailable(failures);
    return responses.includes(true);
  }

  async read<T>(
    digest: string,
    bytesMax: number,
    signal: AbortSignal,
    receive: (chunks: AsyncIterable<Uint8Array>) => Promise<T>,
  ): Promise<T> {
    const range = { digest, offset: 0, length: bytesMax };
    const failures = new Map<NodeId, string>();
    const withoutCopy = new Set<NodeId>();
    for (const silenceMs of silencesMs) {
      for (const node of this.#nodes) {
        if (withoutCopy.has(node) || !isUp(this.#ports, node)) continue;
        try {
          return await receive(this.#ports.streams.read(node, range, silenceMs, signal));
        } catch (error) {
          if (error instanceof HolderError) failures.set(node, error.message);
          else if (error instanceof ImageError && error.info.code === "digest-mismatch") {
            failures.set(node, "its copy is missing or corrupt");
            withoutCopy.add(node);
          } else throw error;
          this.#nodes = [...this.#nodes.filter((other) => other !== node), node];
        }
      }
    }
    throw this.#unavailable(failures);
  }

  #unavailable(failures: ReadonlyMap<NodeId, string>): ImageError {
    const reasons = this.#nodes.map(
      (node) =>
        `${this.#ports.membership.record(node)?.name ?? shortId(node)}: ${failures.get(node) ?? "down"}`,
    );
    const detail = reasons.toSorted().join("; ") || "no other node has a copy";
    return new ImageError(`cannot copy the image ${this.#image} from another node (${detail})`, {
      code: "failed",
      detail,
    });
  }
}

/** A member outside a partial view counts as up until a call fails. */
export function isUp({ membership, discovery }: NamedHoldersPorts, node: NodeId): boolean {
  const status = membership.record(node)?.status;
  return status === "alive" || status === "suspect" || (status === undefined && discovery.isPartial);
}
