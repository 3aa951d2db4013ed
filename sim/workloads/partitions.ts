/** The link failures and network partitions of a storm. */
import { shuffled, type Rng } from "../../src/core/rng.ts";
import { QuorumChecker } from "../checkers/quorum.ts";
import { pick } from "../world/random-stream.ts";
import type { SimulatedNode, World } from "../world/world.ts";

type Side = readonly SimulatedNode[];

/** The ways to stop a node as a partition heals. */
export interface HealFaults {
  readonly stall: (node: SimulatedNode) => void;
  readonly restarts: readonly ((node: SimulatedNode) => void)[];
  readonly injected: () => void;
}

export class Partitions {
  readonly checker: QuorumChecker;
  readonly #world: World;
  readonly #cuts = new Set<readonly [from: Side, to: Side]>();

  constructor(world: World) {
    this.#world = world;
    this.checker = new QuorumChecker(world);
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

  /**
   * Splits the nodes for long enough that the smaller side recovers its cohorts. At the moment of the heal, stops a
   * leader or another voter on the larger side.
   */
  cutUntilFault(nodes: Side, rng: Rng, { stall, restarts, injected }: HealFaults): void {
    const { clock } = this.#world;
    const [larger, smaller] = split(nodes, rng);
    const forMs = 6_000 + rng.int(4_000);
    if (!this.cut(larger, smaller, forMs)) return;
    this.checker.partitioned();
    clock.at(clock.now() + forMs - 1, () => {
      const running = larger.filter(({ agent, life }) => agent !== undefined && !life.isStopped);
      const led = running.flatMap(({ agent }) => agent?.cohorts().filter(({ isLeader }) => isLeader) ?? []);
      const { leader, voters = [] } = pick(rng, led)?.status() ?? {};
      const id = rng.int(3) > 0 ? leader : pick(rng, voters);
      const victim = running.find((node) => node.id === id);
      if (victim === undefined || this.isConnected) return;
      const restart = rng.int(2) === 0 ? pick(rng, restarts) : undefined;
      const merges = this.checker.pending(restart !== undefined);
      (restart ?? stall)(victim);
      injected();
      this.checker.expect(merges);
    });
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
