/** Shows the progress of a long operation on standard error. */
import { formatAge } from "../../format/duration.ts";
import { controlCharPattern, sanitize } from "../../model/sanitize.ts";
import type { CliContext } from "./console.ts";
import { withVolumeNames } from "../../format/volume-names.ts";

const clearToEnd = "\u001b[K";
const refreshMs = 200;

interface Context {
  readonly console: Pick<CliContext["console"], "writeError" | "terminal">;
}

/** A single terminal line. Prints nothing without a terminal. */
export class ProgressLine {
  readonly #context: Context;
  #isShown = false;

  constructor(context: Context) {
    this.#context = context;
  }

  async show(text: string): Promise<void> {
    const { terminal } = this.#context.console;
    if (terminal === undefined) return;
    this.#isShown = true;
    const line = withVolumeNames(text)
      .replace(controlCharPattern, " ")
      .slice(0, terminal.size().columns - 1);
    await this.#context.console.writeError(`\r${line}${clearToEnd}`);
  }

  async clear(): Promise<void> {
    if (!this.#isShown) return;
    this.#isShown = false;
    await this.#context.console.writeError(`\r${clearToEnd}`);
  }
}

export interface ProgressOutput {
  readonly context: Context;
  readonly flags: { readonly json?: true };
  /** Replaces the default interval between new steps in a log. */
  readonly newStepMs?: number;
}

/** Without a terminal, a new step is printed at most once a second, and the same step every ten seconds. */
const newStepMsDefault = 1_000;
const sameStepMs = 10_000;

/** Shows steps with the elapsed time, in one line on a terminal and in separate lines in a log. */
export class Progress {
  readonly #output: ProgressOutput;
  readonly #line: ProgressLine;
  readonly #beganAt = performance.now();
  #printed = { step: "", at: performance.now() };

  constructor(output: ProgressOutput) {
    this.#output = output;
    this.#line = new ProgressLine(output.context);
  }

  async show(step: string, detail = ""): Promise<void> {
    const { context, flags, newStepMs = newStepMsDefault } = this.#output;
    const at = performance.now();
    const text = `${step}${detail} (${formatAge(at - this.#beganAt)})`;
    if (context.console.terminal !== undefined) return this.#line.show(text);
    if (flags.json === true || at - this.#printed.at < (step === this.#printed.step ? sameStepMs : newStepMs))
      return;
    this.#printed = { step, at };
    await context.console.writeError(`${sanitize(withVolumeNames(text))}\n`);
  }

  clear(): Promise<void> {
    return this.#line.clear();
  }
}

/** Sets the current step. */
export type SetStep = (step: string, detail?: string) => void;

/** Runs `work`, and keeps showing its current step even if the step makes no progress. */
export async function withSteps<T>(
  output: ProgressOutput,
  work: (setStep: SetStep) => Promise<T>,
): Promise<T> {
  const progress = new Progress(output);
  let current: Parameters<SetStep> | undefined;
  const timer = setInterval(() => current && void progress.show(...current), refreshMs);
  try {
    return await work((...step) => {
      if (current === undefined) void progress.show(...step);
      current = step;
    });
  } finally {
    clearInterval(timer);
    await progress.clear();
  }
}
