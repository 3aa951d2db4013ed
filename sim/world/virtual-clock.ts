/**
 * A virtual clock that advances only when the simulation tells it to. Events at the same instant run in the
 * order in which they were scheduled.
 */
import type { Instant } from "../../src/core/machine.ts";
import type { Clock } from "../../src/ports/clock.ts";

interface Timer {
  readonly when: Instant;
  readonly order: number;
  callback: (() => void) | undefined;
}

/** 2026-01-01, so that wall-clock times look realistic. */
const wallOriginMs = 1_767_225_600_000;

/**
 * Limit on events at one instant. A state machine whose deadline is always the current time would stop the
 * clock. The limit turns such a hang into an error.
 */
const eventsPerInstantMax = 100_000;

export class VirtualClock implements Clock {
  #now: Instant = 0;
  #eventsNow = 0;
  #order = 0;
  /** A binary min-heap, ordered by time and then by scheduling order. */
  readonly #heap: Timer[] = [];
  readonly #eventsMax: number;

  /** Each of `nodes` may have a few further events at the same instant. */
  constructor(nodes = 0) {
    this.#eventsMax = eventsPerInstantMax + 10 * nodes;
  }

  now(): Instant {
    return this.#now;
  }

  wallMs(): number {
    return wallOriginMs + Math.round(this.#now);
  }

  at(when: Instant, callback: () => void): () => void {
    const timer: Timer = { when: Math.max(when, this.#now), order: this.#order++, callback };
    this.#push(timer);
    return () => {
      timer.callback = undefined;
    };
  }

  /** The time of the next event, or undefined if there is none. */
  get next(): Instant | undefined {
    while (this.#heap[0] !== undefined && this.#heap[0].callback === undefined) this.#pop();
    return this.#heap[0]?.when;
  }

  /** Advances the time without running events. Each overdue timer then fires once, in the original order. */
  skip(milliseconds: number): void {
    this.#now += milliseconds;
  }

  /** Advances to the next event and runs it. Returns false if there is none up to `limit`. */
  advance(limit: Instant): boolean {
    const next = this.next;
    if (next === undefined || next > limit) {
      this.#now = Math.max(this.#now, limit);
      return false;
    }
    const timer = this.#pop();
    this.#eventsNow = next <= this.#now ? this.#eventsNow + 1 : 0;
    if (this.#eventsNow > this.#eventsMax)
      throw new Error(`virtual time is stuck at ${next} ms: a timer keeps firing without delay`);
    this.#now = Math.max(this.#now, next);
    const callback = timer?.callback;
    if (timer !== undefined) timer.callback = undefined;
    callback?.();
    return true;
  }

  #push(timer: Timer): void {
    const heap = this.#heap;
    let i = heap.push(timer) - 1;
    while (i > 0) {
      const parent = (i - 1) >> 1;
      const above = heap[parent];
      if (above === undefined || !isEarlier(timer, above)) break;
      heap[i] = above;
      heap[parent] = timer;
      i = parent;
    }
  }

  #pop(): Timer | undefined {
    const heap = this.#heap;
    const top = heap[0];
    const last = heap.pop();
    if (top === undefined || last === undefined || heap.length === 0) return top;
    let i = 0;
    for (let child = 1; child < heap.length; child = 2 * i + 1) {
      if (child + 1 < heap.length && isEarlier(heap[child + 1] ?? last, heap[child] ?? last)) child += 1;
      const below = heap[child] ?? last;
      if (!isEarlier(below, last)) break;
      heap[i] = below;
      i = child;
    }
    heap[i] = last;
    return top;
  }
}

function isEarlier(a: Timer, b: Timer): boolean {
  return a.when < b.when || (a.when === b.when && a.order < b.order);
}
