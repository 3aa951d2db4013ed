import { expect, test } from "bun:test";
import { rounds } from "../../../../test/rounds.ts";
import { createRng, type Rng } from "../../../core/rng.ts";
import { BlockClaim, youngMs, yieldMs, type OtherClaim } from "./block-claim.ts";
import { defaultRange } from "./address-blocks.ts";

const constraints = { range: defaultRange, avoided: [] };
const tickMs = 200;
const fanout = 3;
/** Enough ticks for an update to reach every node. */
const gossipTicks = 12;

/** One version of a node's gossiped claim. */
type Gossiped = OtherClaim | undefined;

interface Node {
  readonly id: string;
  claim: BlockClaim;
  /** Indexed by version, starting at 1. */
  readonly told: Gossiped[];
  /** The latest version received from each node, or 0 for none. */
  heard: Uint16Array;
  /** The number of ticks for which this node keeps gossiping. */
  news: number;
  side: number;
}

/** A simulated fleet whose nodes gossip only their block claims. */
class Fleet {
  readonly nodes: Node[] = [];
  readonly #rng: Rng;
  readonly #max: number;
  now = 0;

  constructor(seed: number, max: number) {
    this.#rng = createRng(seed);
    this.#max = max;
  }

  /** Adds nodes simultaneously. Each initially knows only `knows` members. */
  add(count: number, { side = 0, knows = this.nodes.length } = {}): readonly Node[] {
    const added = Array.from({ length: count }, (): Node => {
      const digits = Array.from({ length: 4 }, () =>
        this.#rng
          .int(2 ** 32)
          .toString(16)
          .padStart(8, "0"),
      );
      const id = digits.join("");
      const received = new Uint16Array(this.#max);
      this.nodes.slice(0, knows).forEach((node, index) => {
        if (node.side === side) received[index] = node.told.length;
      });
      return {
        id,
        claim: new BlockClaim(id, undefined, this.now),
        told: [],
        heard: received,
        news: gossipTicks,
        side,
      };
    });
    this.nodes.push(...added);
    return added;
  }

  restart(node: Node): void {
    node.claim = new BlockClaim(node.id, node.claim.block, this.now);
  }

  /** Heals the network partition. */
  heal(): void {
    for (const node of this.nodes) {
      node.side = 0;
      node.news = gossipTicks;
    }
  }

  run(milliseconds: number): void {
    for (const end = this.now + milliseconds; this.now < end; this.now += tickMs) {
      this.nodes.forEach((node, index) => {
        if (node.news > 0 || this.now >= (node.claim.deadline ?? Infinity)) this.#look(node, index);
      });
      for (const node of this.nodes) if (node.news-- > 0) this.#gossip(node);
    }
  }

  #look(node: Node, index: number): void {
    const others: OtherClaim[] = [];
    node.heard.forEach((version, other) => {
      const reported = version === 0 || other === index ? undefined : this.nodes[other]?.told[version - 1];
      if (reported !== undefined) others.push(reported);
    });
    node.claim.evaluate({ others, constraints }, this.now);
    const { block } = node.claim;
    if (block === undefined || node.told.at(-1)?.block === block) return;
    node.told.push({ id: node.id, block, isPresent: true });
    node.heard[index] = node.told.length;
    node.news = gossipTicks;
  }

  #gossip(node: Node): void {
    for (let sent = 0; sent < fanout; sent += 1) {
      const to = this.nodes[this.#rng.int(this.nodes.length)];
      if (to === undefined || to.side !== node.side) continue;
      for (let index = 0; index < this.nodes.length; index += 1) {
        const version = node.heard[index] ?? 0;
        if (version <= (to.heard[index] ?? 0)) continue;
        to.heard[index] = version;
        to.news = gossipTicks;
      }
    }
  }

  blocks(): readonly (number | undefined)[] {
    return this.nodes.map(({ claim }) => claim.block);
  }
}

function expectDistinctBlocks(fleet: Fleet): void {
  const blocks = fleet.blocks();
  expect(blocks).not.toContain(undefined);
  expect(new Set(blocks).size).toBe(blocks.length);
}

test("a thousand nodes that join simultaneously converge on distinct, stable blocks", () => {
  const fleet = new Fleet(1, 1_000);
  fleet.add(1_000);
  fleet.run(15_000);
  expectDistinctBlocks(fleet);
  const before = fleet.blocks();
  fleet.run(10_000);
  expect(fleet.blocks()).toEqual(before);
});

test("after partitions, joins and restarts, blocks are distinct and undisputed blocks are kept", () => {
  const count = rounds(3, 10);
  let conflicts = 0;
  for (let seed = 1; seed <= count; seed += 1) {
    const rng = createRng(seed);
    const fleet = new Fleet(seed, 400);
    fleet.add(200);
    fleet.run(12_000);
    expectDistinctBlocks(fleet);
    for (const node of fleet.nodes) node.side = rng.int(2);
    const whole = fleet.nodes.length;
    fleet.add(1 + rng.int(100), { side: 0, knows: whole });
    fleet.add(1 + rng.int(100), { side: 1, knows: whole });
    fleet.run(youngMs + 5_000);
    for (const node of fleet.nodes) if (rng.int(10) === 0) fleet.restart(node);
    const counts = Map.groupBy(fleet.nodes, ({ claim }) => claim.block);
    const alone = fleet.nodes.filter(({ claim }) => counts.get(claim.block)?.length === 1);
    conflicts += [...counts.values()].filter(({ length }) => length > 1).length;
    const had = alone.map(({ claim }) => claim.block);
    fleet.heal();
    fleet.run(youngMs + yieldMs + 10_000);
    expectDistinctBlocks(fleet);
    expect(alone.map(({ claim }) => claim.block)).toEqual(had);
  }
  expect(conflicts).toBeGreaterThan(count / 2);
});

const other = (id: string, block: number): OtherClaim => ({ id, block, isPresent: true });
const low = "0".repeat(32);
const high = "f".repeat(32);

test("between two old claims the lower node ID wins, and the other yields after a delay", () => {
  const [first, second] = [new BlockClaim(low, 7, 0), new BlockClaim(high, 7, 0)];
  const now = youngMs;
  first.evaluate({ others: [other(high, 7)], constraints }, now);
  second.evaluate({ others: [other(low, 7)], constraints }, now);
  expect([first.block, second.block, first.deadline, second.deadline]).toEqual([
    7,
    7,
    undefined,
    now + yieldMs,
  ]);
  second.evaluate({ others: [other(low, 7)], constraints }, now + yieldMs);
  expect(second.block).not.toBe(7);
});

test("a forgotten node that returns does not take its block back from the current owner", () => {
  const returned = new BlockClaim(low, 7, 0);
  returned.evaluate({ others: [other(high, 7)], constraints }, 100);
  expect(returned.block).not.toBe(7);
});

test("a dead member's block is not chosen, but its current owner does not yield it", () => {
  const dead = { ...other(low, 7), isPresent: false };
  const claim = new BlockClaim(high, 7, 0);
  claim.evaluate({ others: [dead], constraints }, youngMs + yieldMs);
  expect(claim.block).toBe(7);
  const fresh = new BlockClaim(high, undefined, 0);
  fresh.evaluate({ others: [], constraints }, 0);
  const next = new BlockClaim(high, undefined, 0);
  next.evaluate({ others: [{ ...dead, block: fresh.block ?? 0 }], constraints }, 0);
  expect(next.block).not.toBe(fresh.block);
});
