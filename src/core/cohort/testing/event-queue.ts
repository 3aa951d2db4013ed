/** A simulated clock with an ordered event queue. */
import { assert } from "../../../model/assert.ts";
import type { Instant } from "../../machine.ts";

export class EventQueue {
  now: Instant = 0;
  readonly #queue: { readonly at: Instant; readonly order: number; readonly run: () => void }[] = [];
  #order = 0;

  at(delay: number, run: () => void): void {
    this.#queue.push({ at: this.now + delay, order: this.#order++, run });
  }

  run(untilMs: number): void {
    let eventsNow = 0;
    while (this.#queue.length > 0) {
      const next = this.#queue.reduce((a, b) => ((b.at - a.at || b.order - a.order) < 0 ? b : a));
      if (next.at > untilMs) break;
      this.#queue.splice(this.#queue.indexOf(next), 1);
      eventsNow = next.at === this.now ? eventsNow + 1 : 0;
      assert(eventsNow < 10_000, "time advances: no deadline fires forever at the same instant");
      this.now = next.at;
      next.run();
    }
    this.now = untilMs;
  }
}
