/** A reconcile loop. Passes run one at a time, and each pass covers all changes since the previous pass. */
import type { Instant } from "../../core/machine.ts";
import type { Clock } from "../../ports/clock.ts";

export interface ReconcileLoopPorts {
  readonly clock: Clock;
  /** Runs one pass. Returns the time at which the next pass is due even if nothing changes. */
  readonly pass: () => Promise<Instant>;
  /** Called at the time that `pass` returned. */
  readonly due: () => void;
}

export class ReconcileLoop {
  readonly #ports: ReconcileLoopPorts;
  #running: Promise<void> = Promise.resolve();
  #next: Promise<void> | undefined;
  #isOpen = false;
  #cancelTimer = (): void => {};

  constructor(ports: ReconcileLoopPorts) {
    this.#ports = ports;
  }

  /** Starts the loop. No pass runs before this call. */
  open(): void {
    this.#isOpen = true;
    void this.changed();
  }

  /** Schedules a pass, and resolves after a pass that has seen all changes so far. */
  changed(): Promise<void> {
    this.#next ??= this.#running = this.#running.then(async () => {
      this.#next = undefined;
      if (this.#isOpen) await this.#run();
    });
    return this.#next;
  }

  /** Stops the loop, and resolves when no pass is running. */
  async close(): Promise<void> {
    this.#isOpen = false;
    this.#cancelTimer();
    await this.#running;
  }

  async #run(): Promise<void> {
    const { clock, pass, due } = this.#ports;
    this.#cancelTimer();
    const next = await pass();
    if (this.#isOpen && next !== Infinity) this.#cancelTimer = clock.at(next, due);
  }
}
