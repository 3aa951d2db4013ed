/** The confirmation prompt for commands that lose data. */
import { untilInterrupted } from "../../client/bounded-input.ts";
import { CommandFailure } from "../../client/failures.ts";
import type { Console } from "./console.ts";
import { usageFailure } from "./failure.ts";
import { sanitize } from "../../model/sanitize.ts";
import { withVolumeNames } from "../../format/volume-names.ts";

const answerLengthMax = 100;

/**
 * Resolves if the user answers yes, or if there is no terminal to prompt on. Otherwise rejects with
 * CommandFailure.
 */
export async function confirm(console: Console, warning: string, skipFlag = "--yes"): Promise<void> {
  if (console.terminal === undefined) return;
  await console.writeError(`${withVolumeNames(warning)}\nContinue? [y/N] `);
  let answer = "";
  for await (const chunk of untilInterrupted(console.input(), console.interrupted)) {
    answer += Buffer.from(chunk).toString();
    if (answer.includes("\n") || answer.length > answerLengthMax) break;
  }
  if (/^(y|yes)$/i.test(answer.trim())) return;
  throw new CommandFailure({
    code: "failed",
    message: "not confirmed; nothing was changed",
    next: `answer y, or add ${skipFlag} to skip the prompt`,
  });
}

/** Like `confirm`, but rejects without a terminal. */
export async function requireConfirmation(console: Console, warning: string): Promise<void> {
  if (console.terminal === undefined) throw usageFailure(warning, "add --yes to confirm");
  await confirm(console, warning);
}

/**
 * Announces a loss of data before it happens. With `skipFlag`, asks for confirmation on a terminal. With `--json`,
 * prints no note, because scripts then parse standard error.
 */
export async function announceLoss(
  console: Console,
  { json }: { readonly json?: true },
  warnings: readonly string[],
  skipFlag?: string,
): Promise<void> {
  if (warnings.length === 0) return;
  const lines = warnings.map((warning) => sanitize(withVolumeNames(warning)));
  if (skipFlag !== undefined && console.terminal !== undefined)
    await confirm(console, lines.join("\n"), skipFlag);
  else if (json !== true) await console.writeError(lines.map((line) => `note: ${line}\n`).join(""));
}
