/**
 * This node's claim to an address block. There is no central allocator: each node gossips its own block. Two
 * nodes can therefore pick the same block, concurrently or during a network partition. The node with the
 * lower ID keeps the block, and the node with the higher ID picks a new one.
 *
 * A claim is "young" for a few seconds after it is made or after the agent restarts. A young claim yields to
 * every other claim, regardless of IDs. A node that returns after a long absence thus cannot take its block
 * back from a new owner.
 *
 * A block that is outside the allowed range or overlaps a host network is replaced. If every free block
 * overlaps a host network, one of these blocks is used anyway.
 */
import type { Instant } from "../../../core/machine.ts";
import type { NodeId } from "../../../model/ids.ts";
import { chooseBlock, fits, type BlockConstraints } from "./address-blocks.ts";

/** How long a claim counts as young. This is longer than gossip takes to reach every node. */
export const youngMs = 5_000;
/**
 * How long this node waits before giving up its block to a node with a lower ID. The wait gives that node
 * time to yield first, which it does if its claim is young.
 */
export const yieldMs = 3_000;

/** Another node's claim to a block. */
export interface OtherClaim {
  readonly id: NodeId;
  readonly block: number;
  /**
   * False for a dead node. A dead node's block stays reserved, but causes no conflict until the node returns.
   */
  readonly isPresent: boolean;
}

export interface ClaimContext {
  readonly others: readonly OtherClaim[];
  readonly constraints: BlockConstraints;
}

export class BlockClaim {
  readonly #self: NodeId;
  #block: number | undefined;
  #since: Instant;
  #disputedSince: Instant | undefined;

  /** `block` is this node's block from the previous agent run. */
  constructor(self: NodeId, block: number | undefined, now: Instant) {
    this.#self = self;
    this.#block = block;
    this.#since = now;
  }

  /** Undefined before the first evaluation, and if no block is free. */
  get block(): number | undefined {
    return this.#block;
  }

  /** The time at which to re-evaluate the claim even if nothing changes. */
  get deadline(): Instant | undefined {
    return this.#disputedSince === undefined ? undefined : this.#disputedSince + yieldMs;
  }

  evaluate({ others, constraints }: ClaimContext, now: Instant): void {
    const held = this.#block === undefined || this.#isLost(others, now) ? undefined : this.#block;
    if (held !== undefined && fits(held, constraints)) return;
    const claimed = new Set(others.map(({ block }) => block));
    const bestIn = (where: BlockConstraints): number | undefined =>
      held !== undefined && fits(held, where)
        ? held
        : chooseBlock(this.#self, (block) => claimed.has(block), where);
    const block = bestIn(constraints) ?? bestIn({ ...constraints, avoided: [] }) ?? held;
    if (block !== undefined && block === held) return;
    this.#block = block;
    this.#since = now;
    this.#disputedSince = undefined;
  }

  #isLost(others: readonly OtherClaim[], now: Instant): boolean {
    const rivals = others.filter(({ block, isPresent }) => isPresent && block === this.#block);
    const isYoung = now < this.#since + youngMs;
    if (isYoung && rivals.length > 0) return true;
    if (rivals.every(({ id }) => this.#self < id)) {
      this.#disputedSince = undefined;
      return false;
    }
    this.#disputedSince ??= now;
    return now >= this.#disputedSince + yieldMs;
  }
}
