/** The only way for tests to wait in real time: polling a condition with backoff. */
import { isLong } from "./rounds.ts";

/** The deadline only detects hangs. No test may depend on the speed of its machine. */
export const deadlineMs = isLong ? 600_000 : 120_000;
const firstPauseMs = 10;
const longestPauseMs = 500;

class NotYet {
  readonly reason: string;

  constructor(reason: string) {
    this.reason = reason;
  }
}

/**
 * Returns a probe result that means "poll again". If the wait times out, its error includes the last
 * `reason`.
 */
export function notYet(reason: string): NotYet {
  return new NotYet(reason);
}

type Pending = NotYet | false | undefined;

/**
 * Calls `probe` until it returns anything but `undefined`, `false` or `notYet(...)`, and resolves to that value.
 * An error of the probe ends the wait.
 */
export async function waitFor<T>(
  condition: string,
  probe: () => T | Promise<T>,
): Promise<Exclude<T, Pending>> {
  const isDone = (result: T): result is Exclude<T, Pending> =>
    result !== undefined && result !== false && !(result instanceof NotYet);
  const deadline = performance.now() + deadlineMs;
  for (let pauseMs = firstPauseMs; ; pauseMs = Math.min(pauseMs * 1.5, longestPauseMs)) {
    const result: T = await probe();
    if (isDone(result)) return result;
    if (performance.now() > deadline) {
      const reason = result instanceof NotYet ? `: ${result.reason}` : "";
      throw new Error(`waited ${deadlineMs / 1_000} s in vain until ${condition}${reason}`);
    }
    await Bun.sleep(pauseMs);
  }
}
