/** Polls until a lab reaches an expected state. */
import { LabError } from "./errors.ts";

export interface UntilOptions {
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
}

const pollIntervalMs = 5;

/**
 * Polls until `missing` returns undefined. Until the state is reached, `missing` returns the reason, and the
 * last reason is included in the error on timeout or abort.
 */
export async function until(
  what: string,
  { timeoutMs, signal }: UntilOptions,
  missing: () => Promise<string | undefined>,
): Promise<void> {
  const deadline = performance.now() + timeoutMs;
  for (;;) {
    const reason = await missing();
    if (reason === undefined) return;
    if (signal.aborted)
      throw new LabError(`interrupted before ${what}; ${reason}`, { code: "interrupted", what });
    if (performance.now() > deadline) {
      const message = `timed out after ${timeoutMs / 1000} s waiting until ${what}; ${reason}`;
      throw new LabError(message, { code: "timeout", what, afterMs: timeoutMs });
    }
    await Bun.sleep(pollIntervalMs);
  }
}
