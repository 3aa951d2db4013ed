/**
 * The overlay's view of the other nodes: the address block of each, and the IP addresses at which it receives
 * overlay packets.
 */
import { isIP } from "node:net";
import { machineHosts } from "../../../model/fleet/websocket-address.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { MemberRecord } from "../../../model/fleet/member.ts";
import { encryptionModeOf, type EncryptionMode } from "../../../model/network/encryption.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { OverlayPeer } from "../../../ports/overlay.ts";
import type { Address } from "../../../ports/transport.ts";
import type { OtherClaim } from "../blocks/block-claim.ts";
import type { Blocks, GossipedBlock } from "../blocks/known-blocks.ts";
import type { HostAddresses } from "./host-addresses.ts";
import { formatBlock } from "../blocks/address-blocks.ts";

export interface PeerTablePorts {
  readonly hosts: Pick<HostAddresses, "of" | "keep">;
  /** Called when a node's block or key has changed. */
  readonly learned: (blocks: Blocks) => void;
}

export class PeerTable {
  readonly #ports: PeerTablePorts;
  readonly #self: NodeId;
  readonly #places = new Map<NodeId, GossipedBlock>();
  #peers = new Map<NodeId, OverlayPeer>();
  #claims: readonly OtherClaim[] = [];
  /** The encryption mode of each other member, including dead ones. */
  modes: ReadonlyMap<NodeId, EncryptionMode> = new Map();

  constructor(ports: PeerTablePorts, self: NodeId) {
    this.#ports = ports;
    this.#self = self;
  }

  /** Restores the blocks that the previous agent run knew. */
  remember(blocks: Blocks): void {
    for (const [id, place] of blocks) this.#places.set(id, place);
  }

  /** The block claims of other nodes. */
  get claims(): readonly OtherClaim[] {
    return this.#claims;
  }

  /**
   * The nodes whose replicas this node routes to: alive or suspect nodes that have not lost their block to a
   * competing claim.
   */
  get peers(): readonly OverlayPeer[] {
    return [...this.#peers.values()];
  }

  blockOf(node: NodeId): number | undefined {
    return this.#places.get(node)?.block;
  }

  has(node: NodeId): boolean {
    return this.#peers.has(node);
  }

  /**
   * Updates the table, and returns the nodes that were added, removed or changed. With `keepsBlocks`, a node
   * that is missing from `members` or gossips no block keeps its last known block.
   */
  update(members: readonly MemberRecord[], own: number | undefined, keepsBlocks: boolean): readonly NodeId[] {
    const others = members.filter(({ id, status }) => id !== this.#self && status !== "left");
    this.#learnBlocks(others, keepsBlocks);
    const modes = this.modes;
    this.modes = new Map(others.map(({ id, meta }) => [id, encryptionModeOf(meta)]));
    const present = others.filter(({ status }) => status !== "dead");
    const presentIds = new Set(present.map(({ id }) => id));
    this.#claims = [...this.#places].map(([id, { block }]) => ({ id, block, isPresent: presentIds.has(id) }));
    const before = this.#peers;
    const isOutboundOnly = members.some(({ id, meta }) => id === this.#self && meta.relays !== undefined);
    this.#peers = this.#reached(present, presentIds, own, isOutboundOnly);
    const changed = [...this.#peers.values()].filter(
      (peer) => !isSame(before.get(peer.node), peer) || modes.get(peer.node) !== this.modes.get(peer.node),
    );
    const gone = [...before.keys()].filter((id) => !this.#peers.has(id));
    return [...changed.map(({ node }) => node), ...gone];
  }

  #learnBlocks(others: readonly MemberRecord[], keepsBlocks: boolean): void {
    const known = new Set(others.map(({ id }) => id));
    let hasChanged = false;
    for (const id of this.#places.keys())
      if (!known.has(id) && !keepsBlocks) hasChanged = this.#places.delete(id);
    for (const { id, meta } of others) {
      const { block = meta.farBlock, wireguard: key } = meta;
      const before = this.#places.get(id);
      if (block === before?.block && (block === undefined || key === before?.key)) continue;
      if (block === undefined && keepsBlocks) continue;
      hasChanged = true;
      if (block === undefined) this.#places.delete(id);
      else this.#places.set(id, key === undefined ? { block } : { block, key });
    }
    if (hasChanged) this.#ports.learned(this.#places);
  }

  /**
   * Returns the peers to route to. While two nodes claim the same block, the block stays routed to the node
   * that had it first in this table.
   */
  #reached(
    present: readonly MemberRecord[],
    ids: ReadonlySet<NodeId>,
    own: number | undefined,
    isOutboundOnly: boolean,
  ): Map<NodeId, OverlayPeer> {
    const owners = new Map<string, NodeId>(own === undefined ? [] : [[formatBlock(own), this.#self]]);
    for (const { node, block } of this.#peers.values())
      if (ids.has(node) && this.#textOf(node) === block && !owners.has(block)) owners.set(block, node);
    const reached = new Map<NodeId, OverlayPeer>();
    const hostNames = new Set<string>();
    for (const { id, name, addresses, meta } of present) {
      const block = this.#textOf(id);
      // An outbound-only node gossips the addresses of its relays, at which it receives no overlay packets.
      const [address, ...otherAddresses] =
        meta.relays !== undefined ? [""] : this.#machineAddresses(addresses, hostNames);
      if (block === undefined || address === undefined) continue;
      if (!owners.has(block)) owners.set(block, id);
      if (owners.get(block) !== id) continue;
      const key = this.#places.get(id)?.key;
      const peer = { node: id, name, address, otherAddresses, block, ...natOf(isOutboundOnly, meta.relays) };
      const isOlder = meta.protocolVersions[1] < 7 || undefined;
      reached.set(id, { ...peer, ...omitUndefined({ key, isOlder }) });
    }
    this.#ports.hosts.keep(hostNames);
    return reached;
  }

  #textOf(node: NodeId): string | undefined {
    const block = this.blockOf(node);
    return block === undefined ? undefined : formatBlock(block);
  }

  /**
   * Resolves a member's advertised addresses to IP addresses, preserving their order. A reverse proxy's host
   * counts only if the member has no other address.
   */
  #machineAddresses(addresses: readonly Address[], hostNames: Set<string>): readonly string[] {
    const plain = machineHosts(addresses);
    const found = (plain.length > 0 ? plain : addresses.map(hostOf)).flatMap((host) => {
      if (isIP(host) !== 0) return host;
      hostNames.add(host);
      return this.#ports.hosts.of(host) ?? [];
    });
    return [...new Set(found)];
  }
}

function natOf(
  isOutboundOnly: boolean,
  relays: readonly NodeId[] | undefined,
): Pick<OverlayPeer, "nat" | "relays"> {
  if (relays === undefined) return isOutboundOnly ? { nat: "local" } : {};
  return isOutboundOnly ? { nat: "both", relays } : { nat: "remote" };
}

/** Returns the host of `host:port`, `[v6]:port` or a URL. */
export function hostOf(address: Address): string {
  return address
    .replace(/^\w+:\/\/([^/]*).*$/, "$1")
    .replace(/:\d+$/, "")
    .replace(/^\[(.*)\]$/, "$1");
}

function isSame(a: OverlayPeer | undefined, b: OverlayPeer): boolean {
  if (a === undefined || a.address !== b.address || a.block !== b.block || a.name !== b.name) return false;
  if (a.key !== b.key || a.nat !== b.nat || a.relays?.join() !== b.relays?.join()) return false;
  return a.isOlder === b.isOlder && a.otherAddresses?.join() === b.otherAddresses?.join();
}

/** Returns a text that changes whenever one of the member's network-related fields changes. */
export function networkFingerprint({ name, addresses, meta }: MemberRecord): string {
  const { block, farBlock, networks, wireguard, condition, relays } = meta;
  return JSON.stringify([
    name,
    addresses,
    block,
    farBlock,
    networks,
    wireguard,
    condition,
    relays,
    meta.otherAddresses,
    meta.protocolVersions,
    encryptionModeOf(meta),
  ]);
}
