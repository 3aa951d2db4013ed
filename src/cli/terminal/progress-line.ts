/** A single terminal line that shows the progress of a long operation. Prints nothing without a terminal. */
import { controlCharPattern } from "../../model/sanitize.ts";
import type { CliContext } from "./console.ts";
import { withVolumeNames } from "../../format/volume-names.ts";

const clearToEnd = "\u001b[K";

export class ProgressLine {
  readonly #context: CliContext;
  #isShown = false;

  constructor(context: CliContext) {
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
