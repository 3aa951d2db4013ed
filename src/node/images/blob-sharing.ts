/** The connection between this node's image store and those of the other nodes. */
import type { Layer } from "../../core/tracker/machine.ts";
import type { MemberRecord } from "../../model/fleet/member.ts";
import type { NodeId } from "../../model/ids.ts";
import type { BlobId } from "../../model/images/partial-archive.ts";
import type { MetricFamily } from "../../model/usage/metric.ts";
import type { Clock } from "../../ports/clock.ts";
import type { BlobHolders, BlobPeers, ImageStore, LocalBlobs, PartialBlob } from "../../ports/image-store.ts";
import type { Logger } from "../../ports/logger.ts";
import { sha256Hex } from "../../wire/encoding/digest.ts";
import { methods } from "../../wire/rpc/methods.ts";
import type { Directory } from "../fleet/directory/directory.ts";
import type { Discovery } from "../fleet/discovery/discovery.ts";
import type { Peers } from "../peers/peers.ts";
import { BlobStreams } from "./blob-streams.ts";
import { LayerDownload, trackersMax } from "./layer-download.ts";
import { NamedHolders, type Members } from "./named-holders.ts";
import { TrackerDriver, type TrackerPorts } from "./tracker-driver.ts";

export interface BlobSharingPorts {
  readonly images: Pick<ImageStore, "share">;
  readonly peers: Peers;
  readonly membership: Members;
  readonly directory: Pick<Directory, "directoryNodesOf">;
  readonly discovery: Pick<Discovery, "isPartial" | "nearest" | "sample">;
  readonly clock: Clock;
  readonly logger: Logger;
}

export interface BlobSharingOptions {
  readonly layerSharing?: "on" | "off" | undefined;
  readonly policy?: { readonly refuseNamespaces: readonly string[] } | undefined;
  readonly failureTimeoutFactor?: number | undefined;
}

/** Smaller blobs always come from the registry. */
const sharedBytesMin = 16 * 1024 * 1024;
const callTimeoutMs = 2_000;

const aliveIn = (members: readonly MemberRecord[]): readonly NodeId[] =>
  members.flatMap(({ id, status }) => (status === "alive" ? [id] : []));

export class BlobSharing implements BlobPeers {
  readonly #ports: BlobSharingPorts & TrackerPorts;
  readonly #isEnabled: boolean;
  readonly #timeoutMs: number;
  readonly #streams: BlobStreams;
  readonly #blobs: LocalBlobs | undefined;
  readonly #tracker: TrackerDriver;
  readonly #downloads = new Map<string, LayerDownload>();
  readonly #closed = new AbortController();
  #registryBytes = 0;

  constructor(ports: BlobSharingPorts, options: BlobSharingOptions) {
    // With a partial view, a tracker queries its own view, and a download looks up its trackers.
    const nearest = ({ digest }: Layer, count: number): readonly NodeId[] =>
      ports.discovery.isPartial
        ? aliveIn(ports.discovery.sample()).slice(0, count)
        : ports.directory.directoryNodesOf(digest.slice("sha256:".length), count);
    this.#ports = { ...ports, nearest };
    this.#isEnabled = options.layerSharing !== "off";
    this.#timeoutMs = callTimeoutMs * (options.failureTimeoutFactor ?? 1);
    this.#streams = new BlobStreams(ports);
    this.#tracker = new TrackerDriver(this.#ports, this.#timeoutMs, ports.discovery.isPartial);
    const blobs = (this.#blobs = ports.images.share?.(this));
    // The node's own login may have pulled an image that is public here, but not for a refused namespace.
    if (blobs !== undefined)
      this.#streams.serve(blobs, (options.policy?.refuseNamespaces ?? []).length === 0);
    ports.peers.handle(methods.layerStatus, async (_from, { digest }) => {
      if (!this.#isEnabled || blobs === undefined) return { bytes: 0 };
      return this.#downloads.get(digest)?.copy ?? { bytes: await blobs.sizeOf(digest) };
    });
  }

  close(): void {
    this.#closed.abort();
    this.#tracker.close();
  }

  async download(blob: PartialBlob, signal: AbortSignal): Promise<void> {
    const { nearest, discovery } = this.#ports;
    const onRegistryBytes = (bytes: number): void => void (this.#registryBytes += bytes);
    const isShared = this.#isEnabled && blob.size >= sharedBytesMin && nearest(blob, 2).length > 1;
    if (!isShared) return blob.finishFromRegistry(onRegistryBytes);
    const ports = { ...this.#ports, streams: this.#streams, onRegistryBytes };
    if (discovery.isPartial) {
      const found =
        (await discovery.nearest(blob.digest.slice("sha256:".length).slice(0, 32), trackersMax)) ?? [];
      ports.nearest = () => aliveIn(found);
    }
    const download = new LayerDownload(
      ports,
      blob,
      AbortSignal.any([signal, this.#closed.signal]),
      this.#timeoutMs,
    );
    this.#downloads.set(blob.digest, download);
    try {
      await download.run();
    } finally {
      this.#downloads.delete(blob.digest);
    }
  }

  holders(image: string, nodes: readonly NodeId[]): BlobHolders {
    const { peers, membership, discovery } = this.#ports;
    // Rendezvous hashing gives each receiver its own order, which spreads the load over the holders.
    const rank = (node: NodeId): string => sha256Hex(peers.self + node);
    const others = nodes
      .filter((node) => node !== peers.self)
      .toSorted((a, b) => (rank(a) < rank(b) ? -1 : 1));
    return new NamedHolders({ streams: this.#streams, membership, discovery }, image, others);
  }

  /** Returns the digests of the blobs that are complete neither on this node nor on one of `nodes`. */
  async missing(blobs: readonly BlobId[], nodes: readonly NodeId[]): Promise<readonly string[]> {
    const isFound = await Promise.all(
      blobs.map(
        async (blob) =>
          (await this.#blobs?.sizeOf(blob.digest)) === blob.size ||
          (await this.#streams.fastest(nodes, blob, 1, this.#timeoutMs)) !== undefined,
      ),
    );
    return blobs.filter((_, at) => !isFound[at]).map(({ digest }) => digest);
  }

  metric(): MetricFamily {
    return {
      type: "counter",
      name: "muster_image_received_bytes_total",
      help: "Bytes of image blobs that this node received, by source.",
      samples: [
        { labels: { source: "registry" }, value: this.#registryBytes },
        { labels: { source: "peer" }, value: this.#streams.receivedBytes },
      ],
    };
  }
}
