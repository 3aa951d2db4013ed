import type { Clock } from "../../ports/clock.ts";

/**
 * A timer that fires this late means that the process was paused. Responses that arrived during the pause
 * have not been read yet, so the timeout restarts once to let them be read.
 */
const pauseThresholdMs = 100;

/**
 * Returns the promise's result, or rejects with `timeoutError()` after the timeout. The underlying work is not
 * cancelled.
 */
export async function withTimeout<T>(
  clock: Clock,
  timeoutMs: number,
  promise: Promise<T>,
  timeoutError: () => Error,
): Promise<T> {
  return new Promise<T>((resolve, reject) => {
    const wait = (act: () => void): (() => void) => clock.at(clock.now() + timeoutMs, act);
    const latestAt = clock.now() + timeoutMs + pauseThresholdMs;
    let cancel = wait(() => {
      if (clock.now() < latestAt) reject(timeoutError());
      else cancel = wait(() => reject(timeoutError()));
    });
    promise.then(resolve, reject).finally(() => cancel());
  });
}
