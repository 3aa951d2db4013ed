/**
 * The members that accept connections, and can therefore be relays. The list includes seeds, cached members
 * and dead members, because an outbound-only node needs a relay before it can receive any gossip.
 */
import type { MemberRecord } from "../../../model/fleet/member.ts";
import { isRelayed, namedRelays, relayAddressIn } from "../../../model/fleet/relayed-address.ts";
import { isWebSocketAddress } from "../../../model/fleet/websocket-address.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { PeerAddress } from "../../../ports/transport.ts";

const candidatesMin = 16;

export class ReachableMembers {
  readonly #record: (id: NodeId) => MemberRecord | undefined;
  readonly #self: NodeId;
  readonly #isWebSocketOnly: boolean;
  readonly #others = new Map<NodeId, PeerAddress>();

  constructor(record: (id: NodeId) => MemberRecord | undefined, self: NodeId, isWebSocketOnly = false) {
    this.#isWebSocketOnly = isWebSocketOnly;
    this.#record = record;
    this.#self = self;
  }

  update({ id, addresses }: PeerAddress): void {
    const isOutboundOnly = isRelayed({ id, addresses }) || this.#record(id)?.meta.relays !== undefined;
    if (id === this.#self || isOutboundOnly) this.remove(id);
    else this.#others.set(id, { id, addresses });
  }

  remove(id: NodeId): void {
    this.#others.delete(id);
  }

  /** Keeps a few members that have left a partial view, because all neighbours may be outbound-only. */
  leftView(id: NodeId): void {
    if (this.#others.size > candidatesMin) this.remove(id);
  }

  get(id: NodeId): PeerAddress | undefined {
    return this.#others.get(id);
  }

  /**
   * Returns the other members in an order that differs between nodes (rendezvous hashing). A node with only the
   * WebSocket transport gets the members with a WebSocket address, if there are any.
   */
  others(): readonly PeerAddress[] {
    const all = [...this.#others.values()];
    const preferred = this.#isWebSocketOnly
      ? all.filter(({ addresses }) => addresses.some(isWebSocketAddress))
      : [];
    return (preferred.length > 0 ? preferred : all)
      .map((peer) => ({ peer, weight: Bun.hash.murmur32v3(this.#self + peer.id) }))
      .sort((a, b) => a.weight - b.weight)
      .map(({ peer }) => peer);
  }

  /** Returns the relays behind a node's relayed addresses. This node may be one of them. */
  relaysOf({ id, addresses }: PeerAddress): readonly PeerAddress[] {
    const named = namedRelays({ id, addresses });
    if (named.length > 0)
      return named.map((relay) => (this.#record(relay.id) && this.get(relay.id)) ?? relay);
    const self = { id: this.#self, addresses: this.#record(this.#self)?.addresses ?? [] };
    const record = this.#record(id);
    if (record?.meta.relays !== undefined && record.addresses.includes(addresses[0] ?? ""))
      return record.meta.relays.flatMap((relay) => (relay === self.id ? self : (this.get(relay) ?? [])));
    // Gossip has not yet delivered the record that goes with these addresses.
    const wanted = addresses.map((address) => relayAddressIn(address, id));
    return [self, ...this.#others.values()].filter((peer) =>
      peer.addresses.some((at) => wanted.includes(at)),
    );
  }
}
