/**
 * The source of time for drivers. The simulator provides a virtual clock. Cores never call a clock; they
 * receive timestamps as input.
 */
import type { Instant } from "../core/machine.ts";

export interface Clock {
  /** Returns monotonic time in milliseconds. The origin is arbitrary. */
  now(): Instant;
  /**
   * Returns wall-clock time in milliseconds since the Unix epoch. Use it for display and logs, never to order
   * events.
   */
  wallMs(): number;
  /** Calls `callback` once, at or after `when`. Returns an idempotent function that cancels the timer. */
  at(when: Instant, callback: () => void): () => void;
}

/** Resolves after the given time, or as soon as `signal` aborts. Never rejects. */
export function pause(clock: Clock, milliseconds: number, signal?: AbortSignal): Promise<void> {
  if (signal?.aborted === true) return Promise.resolve();
  return new Promise((resolve) => {
    const stop = (): void => {
      cancel();
      resolve();
    };
    const cancel = clock.at(clock.now() + milliseconds, () => {
      signal?.removeEventListener("abort", stop);
      resolve();
    });
    signal?.addEventListener("abort", stop, { once: true });
  });
}
