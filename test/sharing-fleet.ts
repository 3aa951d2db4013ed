/** Nodes that run only the transfer of image blobs, on an in-memory network. No node is ever declared dead. */
import { LineLogger } from "../src/adapters/system/line-logger.ts";
import { MemoryNetwork, perfectLink } from "../src/adapters/transports/memory-network.ts";
import { MemoryTransport } from "../src/adapters/transports/memory-transport.ts";
import { nearestIds } from "../src/core/directory/nearest-nodes.ts";
import { createRng } from "../src/core/rng.ts";
import { protocolVersions } from "../src/model/fleet/protocol.ts";
import type { MemberRecord } from "../src/model/fleet/member.ts";
import type { NodeId } from "../src/model/ids.ts";
import {
  BlobSharing,
  type BlobSharingOptions,
  type BlobSharingPorts,
} from "../src/node/images/blob-sharing.ts";
import { Peers } from "../src/node/peers/peers.ts";
import { methods } from "../src/wire/rpc/methods.ts";
import type { Clock } from "../src/ports/clock.ts";
import type { PeerAddress } from "../src/ports/transport.ts";

export function nodeId(index: number): NodeId {
  return index.toString(16).padStart(32, "0");
}

export class SharingFleet {
  readonly network: MemoryNetwork;
  /** The methods of all calls and streams between nodes. */
  readonly messages: string[] = [];
  /** Makes each node know only itself and the next node. */
  isPartial = false;
  minRoundTripMs: (from: NodeId, to: NodeId) => number | undefined = () => 1;
  /** Runs before a node handles a call, and may delay it. */
  beforeCall: (from: NodeId, to: NodeId, method: string) => Promise<void> = async () => {};
  readonly peers = new Map<NodeId, Peers>();
  readonly #clock: Clock;
  readonly #nodes = new Map<NodeId, BlobSharing>();

  constructor(clock: Clock, seed: number = 1) {
    this.#clock = clock;
    this.network = new MemoryNetwork({ clock, rng: createRng(seed) }, { link: perfectLink });
  }

  /** Starts or restarts a node. */
  async start(
    self: NodeId,
    images: BlobSharingPorts["images"],
    options: BlobSharingOptions = {},
  ): Promise<BlobSharing> {
    const clock = this.#clock;
    const transport = new MemoryTransport(this.network, peer(self));
    const peers = new Peers({ transport, clock, fleet: { peer, leewayMs: () => 0 } }, { self });
    peers.handle(methods.clock, () => ({ wallMs: clock.wallMs() }));
    this.peers.set(self, peers);
    const view = [self, nodeId(Number.parseInt(self, 16) + 1)];
    const ports: BlobSharingPorts = {
      images,
      peers,
      clock,
      logger: new LineLogger({ clock, write: () => {} }, { level: "error", format: "json", fields: {} }),
      membership: {
        record: (id) => (this.isPartial && !view.includes(id) ? undefined : recordOf(id)),
        minRoundTripMs: (id) => this.minRoundTripMs(self, id),
      },
      discovery: {
        isPartial: this.isPartial,
        sample: () => view.map(recordOf),
        nearest: async (key, count) =>
          nearestIds(key, [...this.#nodes.keys()].toSorted(), count).map(recordOf),
      },
      directory: {
        directoryNodesOf: (key, count = 3) => nearestIds(key, [...this.#nodes.keys()].toSorted(), count),
      },
    };
    const sharing = new BlobSharing(ports, options);
    this.#nodes.get(self)?.close();
    this.#nodes.set(self, sharing);
    await transport.start({
      datagram: () => {},
      post: () => {},
      call: async (from, method, payload) => {
        this.messages.push(method);
        await this.beforeCall(from, self, method);
        return peers.receive(from, method, payload);
      },
      open: (from, method, header, stream) => {
        this.messages.push(method);
        peers.receiveStream(from, method, header, stream);
      },
    });
    return sharing;
  }

  powerOff(id: NodeId): void {
    this.#nodes.get(id)?.close();
    this.network.powerOff(id);
  }

  close(): void {
    for (const id of this.#nodes.keys()) this.powerOff(id);
  }
}

function recordOf(id: NodeId): MemberRecord {
  const meta = { freeCpuMillis: 0, freeMemoryBytes: 0, protocolVersions };
  return { ...peer(id), name: `n${Number.parseInt(id, 16)}`, status: "alive", incarnation: 1, meta };
}

function peer(id: NodeId): PeerAddress {
  return { id, addresses: [`${id}:7440`] };
}
