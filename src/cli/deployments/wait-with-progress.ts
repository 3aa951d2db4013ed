import type { CliContext } from "../terminal/console.ts";
import { ProgressLine } from "../terminal/progress-line.ts";
import type { WaitOptions } from "../../client/waiting/wait.ts";

/** Runs a wait while showing its progress on one terminal line, and clears the line afterwards. */
export async function waitWithProgress<T>(
  context: CliContext,
  timeoutMs: number,
  wait: (options: WaitOptions) => Promise<T>,
): Promise<T> {
  const line = new ProgressLine(context);
  let shown = Promise.resolve();
  const onState = (state: string): void => {
    shown = shown.then(() => line.show(state));
  };
  try {
    return await wait({ timeoutMs, signal: context.console.interrupted, onState });
  } finally {
    await shown;
    await line.clear();
  }
}
