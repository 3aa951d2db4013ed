/**
 * Invariants of exclusive deployments. They must hold at every instant under any fault, provided that clock
 * rates are off by at most 10%.
 */
import type { Running, World } from "../world/world.ts";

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
    world.afterEvent = () => this.check();
  }

  check(): void {
    const instances = new Map<string, Running>();
    for (const instance of this.#world.running()) {
      const { deployment, replica, token, node } = instance;
      if (token === undefined) continue;
      const slot = `${deployment}/${replica}`;
      const other = instances.get(slot);
      instances.set(slot, instance);
      if (other !== undefined && (other.token !== token || other.node !== node))
        this.violations.add(
          `W9: ${slot} runs with tokens ${other.token} and ${token}, the latter on ${node.name}`,
        );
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
