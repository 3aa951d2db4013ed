/**
 * Invariants of exclusive deployments. They must hold at every instant under any fault, provided that clock
 * rates are off by at most 10%.
 */
import type { World } from "../world/world.ts";

/**
 * Checks two invariants after every simulated event:
 * - W9: no slot of an exclusive deployment ever has two running instances.
 * - W10: each instance that starts in a slot has a greater fencing token than all earlier ones.
 */
export class ExclusiveChecker {
  readonly #world: World;
  readonly #newest = new Map<string, number>();
  readonly violations = new Set<string>();
  /** Number of instances seen. */
  count = 0;

  /** Registers a check that runs after every simulated event. */
  constructor(world: World) {
    this.#world = world;
    world.afterEvent = () => this.#check();
  }

  #check(): void {
    const tokens = new Map<string, number>();
    for (const { deployment, replica, token, node } of this.#world.running()) {
      if (token === undefined) continue;
      const slot = `${deployment}/${replica}`;
      const other = tokens.get(slot);
      tokens.set(slot, token);
      if (other !== undefined && other !== token)
        this.violations.add(`W9: ${slot} runs with tokens ${other} and ${token}, the latter on ${node.name}`);
      const newest = this.#newest.get(slot) ?? 0;
      if (token > newest) {
        this.#newest.set(slot, token);
        this.count += 1;
      }
      const isNew = other === undefined && token < newest;
      if (isNew) this.violations.add(`W10: ${slot} runs with token ${token} after ${newest}`);
    }
  }
}
