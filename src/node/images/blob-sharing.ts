/** Connects this node's image store to those of the other nodes. */
import type { NodeId } from "../../model/ids.ts";
import type { Clock } from "../../ports/clock.ts";
import type { BlobHolders, BlobPeers, ImageStore } from "../../ports/image-store.ts";
import { sha256Hex } from "../../wire/encoding/digest.ts";
import type { Membership } from "../fleet/membership/membership.ts";
import type { Peers } from "../peers/peers.ts";
import { BlobStreams } from "./blob-streams.ts";
import { NamedHolders } from "./named-holders.ts";

export interface BlobSharingPorts {
  readonly images: Pick<ImageStore, "share">;
  readonly peers: Peers;
  readonly membership: Pick<Membership, "record">;
  readonly clock: Clock;
}

export class BlobSharing implements BlobPeers {
  readonly #ports: BlobSharingPorts;
  readonly #streams: BlobStreams;

  constructor(ports: BlobSharingPorts) {
    this.#ports = ports;
    this.#streams = new BlobStreams(ports);
    const blobs = ports.images.share?.(this);
    if (blobs !== undefined) this.#streams.serve(blobs);
  }

  holders(image: string, nodes: readonly NodeId[]): BlobHolders {
    const { peers, membership } = this.#ports;
    // Rendezvous hashing gives each receiver its own order, which spreads the load over the holders.
    const rank = (node: NodeId): string => sha256Hex(peers.self + node);
    const others = nodes
      .filter((node) => node !== peers.self)
      .toSorted((a, b) => (rank(a) < rank(b) ? -1 : 1));
    return new NamedHolders({ streams: this.#streams, membership }, image, others);
  }
}
