/** Fake lease guard for a `MemoryMachine`. The guard outlives the agent, as the machine's containers do. */
import type { Clock } from "../../ports/clock.ts";
import type { Guard } from "../../ports/guard.ts";
import type { MemoryMachine } from "./memory-machine.ts";

/**
 * Interval at which an instance with an expired lease is checked again, to kill containers that were created
 * after the expiry.
 */
const pollIntervalMs = 250;

export class MemoryGuard implements Guard {
  readonly #clock: Clock;
  readonly #machine: MemoryMachine;
  readonly #held = new Map<string, number>();
  #cancel: () => void = () => {};

  constructor(ports: { readonly clock: Clock; readonly machine: MemoryMachine }) {
    this.#clock = ports.clock;
    this.#machine = ports.machine;
  }

  now(): number {
    return this.#clock.now();
  }

  async hold(instance: string, until: number): Promise<void> {
    this.#held.set(instance, until);
    this.#enforce();
  }

  release(instance: string): void {
    this.#held.delete(instance);
  }

  async close(): Promise<void> {}

  /** Simulates a power loss, which drops all leases. */
  losePower(): void {
    this.#held.clear();
    this.#cancel();
  }

  #enforce(): void {
    this.#cancel();
    const now = this.#clock.now();
    let next = Infinity;
    for (const [instance, until] of this.#held) {
      if (until <= now) for (const id of this.#machine.idsOf(instance)) this.#machine.kill(id);
      next = Math.min(next, until <= now ? now + pollIntervalMs : until);
    }
    if (next < Infinity) this.#cancel = this.#clock.at(next, () => this.#enforce());
  }
}
