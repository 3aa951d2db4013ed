/** The link failures and network partitions of a storm. */
import { shuffled, type Rng } from "../../src/core/rng.ts";
import type { SimulatedNode, World } from "../world/world.ts";

type Side = readonly SimulatedNode[];

export class Partitions {
  readonly #world: World;
  readonly #cuts = new Set<readonly [from: Side, to: Side]>();

  constructor(world: World) {
    this.#world = world;
  }

  get isConnected(): boolean {
    return this.#cuts.size === 0;
  }

  /** Drops the messages in one direction. Cuts may overlap, and each ends at its own time. */
  cutOneWay(from: Side, to: Side, forMs: number): void {
    const world = this.#world;
    const cut = [from, to] as const;
    const text = cut.map((side) => side.map(({ name }) => name).join()).join(" to ");
    world.trace(`cut ${text} for ${forMs}`);
    this.#cuts.add(cut);
    for (const a of from) for (const b of to) world.net.cutOneWay(a.id, b.id);
    world.clock.at(world.clock.now() + forMs, () => {
      if (!this.#cuts.delete(cut)) return;
      world.trace(`heal ${text}`);
      for (const a of from)
        for (const b of to) if (!this.#isCut(a, b) && !this.#isCut(b, a)) world.net.heal(a.id, b.id);
    });
  }

  /** Returns false if a side is empty. */
  cut(one: Side, other: Side, forMs: number): boolean {
    if (one.length === 0 || other.length === 0) return false;
    this.cutOneWay(one, other, forMs);
    this.cutOneWay(other, one, forMs);
    return true;
  }

  healAll(): void {
    this.#cuts.clear();
    this.#world.net.healAll();
  }

  #isCut(a: SimulatedNode, b: SimulatedNode): boolean {
    return this.#cuts.values().some(([from, to]) => from.includes(a) && to.includes(b));
  }
}

/** Divides the nodes into two random sides, the larger one first. */
export function split(nodes: Side, rng: Rng): readonly [Side, Side] {
  const size = 1 + rng.int(Math.max(1, Math.floor(nodes.length / 2)));
  const drawn = shuffled(nodes, rng);
  return [drawn.slice(size), drawn.slice(0, size)];
}
