/**
 * IPv4 address blocks for replicas. Each node owns one block of 512 addresses. Gossip and storage identify a
 * block by its index. Index 0 is 10.208.0.0/23, and indexes wrap around at the end of the IPv4 address space.
 * With a partial view, a block has 64 addresses. The indexes of these blocks follow those of the large ones.
 */
import type { NodeId } from "../../../model/ids.ts";
import {
  contains,
  formatIpv4Range,
  overlaps,
  parseIpv4,
  type Ipv4Range,
} from "../../../model/network/ipv4-range.ts";
import { usualBlocks } from "../../../model/fleet/member.ts";

export const blockSize = 512;
export const smallBlockSize = 64;
const firstSmallBlock = 2 ** 32 / blockSize;

/** 10.208.0.0/12, the default range from which a node chooses its block. */
export const defaultRange: Ipv4Range = { base: 10 * 2 ** 24 + 208 * 2 ** 16, size: usualBlocks * blockSize };

/**
 * Ranges that blocks must avoid. 10.210.0.0/16 is reserved for node-local replica addresses.
 * 10.223.0.0/16 holds each node's service addresses.
 */
export const reservedRanges = [210, 223].map((second): Ipv4Range => ({
  base: 10 * 2 ** 24 + second * 2 ** 16,
  size: 65_536,
}));

export function rangeOf(block: number): Ipv4Range {
  if (block >= firstSmallBlock)
    return { base: (block - firstSmallBlock) * smallBlockSize, size: smallBlockSize };
  return { base: (defaultRange.base + block * blockSize) >>> 0, size: blockSize };
}

/** Formats a block in CIDR notation, such as `10.208.4.0/23`. */
export function formatBlock(block: number): string {
  return formatIpv4Range(rangeOf(block));
}

export function isInBlock(ipv4: string, block: number | undefined): boolean {
  const base = parseIpv4(ipv4);
  return base !== undefined && block !== undefined && contains(rangeOf(block), { base, size: 1 });
}

function blockAt(address: number, size: number): number {
  if (size === smallBlockSize) return firstSmallBlock + address / size;
  return Math.floor(((address - defaultRange.base) >>> 0) / blockSize);
}

/** The constraints on a node's block. */
export interface BlockConstraints {
  /** The allowed range, which must hold at least one block. */
  readonly range: Ipv4Range;
  /** Host networks that the block should not overlap. */
  readonly avoided: readonly Ipv4Range[];
}

export function fits(block: number, { range, avoided }: BlockConstraints): boolean {
  const own = rangeOf(block);
  const isTaken = (other: Ipv4Range): boolean => overlaps(other, own);
  return contains(range, own) && !reservedRanges.some(isTaken) && !avoided.some(isTaken);
}

/**
 * Returns the first free block that fits, or undefined if there is none. The search order is derived from the
 * node ID, so nodes that choose concurrently rarely collide.
 */
export function chooseBlock(
  node: NodeId,
  isClaimed: (block: number) => boolean,
  constraints: BlockConstraints,
  size = blockSize,
): number | undefined {
  const count = constraints.range.size / size;
  const start = Number.parseInt(node.slice(-8), 16);
  // `count` is a power of two, so an odd stride visits every block.
  const stride = (Number.parseInt(node.slice(-16, -8), 16) % count) | 1;
  for (let step = 0; step < count; step += 1) {
    const block = blockAt(constraints.range.base + ((start + step * stride) % count) * size, size);
    if (!isClaimed(block) && fits(block, constraints)) return block;
  }
  return undefined;
}
