/**
 * A schedule of network partitions that last longer than a storm's other faults. First one node's link drops
 * briefly, then the fleet splits in two, and then one side splits again. Each partition lasts long enough for
 * deployments to be created and recovered on every side.
 */
import { createRng, type Rng } from "../../src/core/rng.ts";
import type { SimulatedNode, World } from "../world/world.ts";

type Side = readonly SimulatedNode[];

export class PartitionSchedule {
  readonly #world: World;
  /** A separate RNG, so that the storm's other random choices are the same with and without partitions. */
  readonly #rng: Rng;
  /** The remaining steps, timed from the start of the storm. */
  readonly #plan: { readonly atMs: number; readonly act: () => void }[];

  constructor(world: World, seed: number) {
    const rng = (this.#rng = createRng(seed ^ 0x51ed270b));
    this.#world = world;
    const [one = [], other = []] = this.#split(world.nodes);
    const again = other.length < 2 || (one.length > 1 && rng.int(2) === 0) ? one : other;
    const [blinking, rest] = this.#split(world.nodes, 1);
    const healMs = 1_500 + rng.int(3_000);
    const partMs = healMs + rng.int(3_000);
    this.#plan = [
      { atMs: 0, act: () => this.#cut(blinking, rest) },
      { atMs: healMs, act: () => this.#heal() },
      { atMs: partMs, act: () => this.#cut(one, other) },
      { atMs: partMs + 4_000 + rng.int(5_000), act: () => this.#cut(...this.#split(again)) },
    ];
  }

  advance(atMs: number): void {
    while ((this.#plan[0]?.atMs ?? Infinity) <= atMs) this.#plan.shift()?.act();
  }

  #split(nodes: Side, size = 1 + this.#rng.int(Math.max(1, nodes.length - 1))): readonly [Side, Side] {
    const lots = new Map(nodes.map((node) => [node, this.#rng.next()]));
    const drawn = nodes.toSorted((a, b) => (lots.get(a) ?? 0) - (lots.get(b) ?? 0));
    return [drawn.slice(0, size), drawn.slice(size)];
  }

  #cut(one: Side, other: Side): void {
    const names = (side: Side): string => side.map(({ name }) => name).join();
    this.#world.trace(`part ${names(one)} from ${names(other)}`);
    for (const a of one) for (const b of other) this.#world.net.cut(a.id, b.id);
  }

  #heal(): void {
    this.#world.trace("heal");
    this.#world.net.healAll();
  }
}
