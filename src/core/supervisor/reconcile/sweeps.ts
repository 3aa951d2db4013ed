import type { Instant } from "../../machine.ts";
import type { SweepTarget } from "../protocol.ts";
import { backoffMs } from "../../../model/backoff.ts";

interface Sweep {
  readonly target: SweepTarget;
  isInFlight: boolean;
  retryAt: Instant;
  failures: number;
}

const retryMinMs = 1_000;
const retryMaxMs = 60_000;
/** Maximum number of concurrent removals. */
const inFlightMax = 4;

/**
 * The removal queue for containers and endpoints that belong to no promise. Each removal is retried until it
 * succeeds.
 */
export class Sweeps {
  readonly #sweeps = new Map<string, Sweep>();

  /** Queues a target. Returns false if it is already queued. */
  add(target: SweepTarget, now: Instant): boolean {
    const key = `${target.what} ${target.id}`;
    if (this.#sweeps.has(key)) return false;
    this.#sweeps.set(key, {
      target,
      isInFlight: false,
      retryAt: now,
      failures: 0,
    });
    return true;
  }

  /** Marks the due targets as in flight and returns them. */
  begin(now: Instant): readonly SweepTarget[] {
    const capacity = this.#capacity();
    const begun: SweepTarget[] = [];
    for (const sweep of this.#sweeps.values()) {
      if (begun.length >= capacity) break;
      if (sweep.isInFlight || sweep.retryAt > now) continue;
      sweep.isInFlight = true;
      begun.push(sweep.target);
    }
    return begun;
  }

  ended(target: SweepTarget, isGone: boolean, now: Instant): void {
    const key = `${target.what} ${target.id}`;
    const sweep = this.#sweeps.get(key);
    if (sweep === undefined) return;
    if (isGone) {
      this.#sweeps.delete(key);
      return;
    }
    const delay = backoffMs(retryMinMs, retryMaxMs, sweep.failures);
    sweep.isInFlight = false;
    sweep.failures++;
    sweep.retryAt = now + delay;
  }

  /**
   * Returns the time of the next removal. Returns undefined if none is waiting, or if the concurrency limit
   * is reached.
   */
  deadline(): Instant | undefined {
    if (this.#capacity() === 0) return undefined;
    let first: Instant | undefined;
    for (const { isInFlight, retryAt } of this.#sweeps.values())
      if (!isInFlight && (first === undefined || retryAt < first)) first = retryAt;
    return first;
  }

  #capacity(): number {
    let capacity = inFlightMax;
    for (const sweep of this.#sweeps.values()) if (sweep.isInFlight) capacity--;
    return capacity;
  }
}
