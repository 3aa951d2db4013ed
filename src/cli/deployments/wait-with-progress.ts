import type { CliContext } from "../terminal/console.ts";
import { withSteps } from "../terminal/progress-line.ts";
import type { WaitOptions } from "../../client/waiting/wait.ts";

/** A short wait prints nothing into a log. */
const newStepMs = 5_000;

/** An explicit `--timeout` limits the whole wait. A default leaves out the time that the specs allow. */
export function waitOptions({ console, hasTimeoutFlag }: CliContext, timeoutMs: number): WaitOptions {
  return {
    timeoutMs,
    signal: console.interrupted,
    work: hasTimeoutFlag === true ? undefined : { seenMs: 0 },
  };
}

/** Runs a wait, and shows its progress on standard error. */
export function waitWithProgress<T>(
  context: CliContext,
  timeoutMs: number,
  wait: (options: WaitOptions) => Promise<T>,
): Promise<T> {
  const flags = context.hasJsonFlag === true ? ({ json: true } as const) : {};
  return withSteps({ context, flags, newStepMs }, (onState) =>
    wait({ ...waitOptions(context, timeoutMs), onState }),
  );
}
