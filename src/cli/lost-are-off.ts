/** The global flag `--lost-are-off`, which confirms that the lost machines are off before the command runs. */
import type { OffView } from "../api/fleet.ts";
import { hasCode, ProblemError } from "../model/problems/problem.ts";
import { withoutControlChars } from "../model/sanitize.ts";
import { shortList } from "../model/short-list.ts";
import { connect, type Program } from "./root.ts";
import type { CliContext } from "./terminal/console.ts";

export function prepareConfirmation(program: Program, context: CliContext): void {
  program.hook("preAction", async (_program, command) => {
    const flags = program.opts();
    const isRecovery = command.name() === "recover";
    // Without a name, `muster recover` confirms by itself, and prints the result as its output.
    if (flags.lostAreOff !== true || (isRecovery && command.args.length === 0)) return;
    try {
      const view = await connect(flags, context).confirmOff();
      if (view.off.length > 0)
        await context.console.writeError(withoutControlChars(`note: ${formatOff(view)}`));
    } catch (error) {
      // An editor may still vouch for the voters of one store, and an older agent refuses no change.
      const isForOneStore = isRecovery && command.parent?.name() === "store" && hasCode(error, "forbidden");
      if (!isForOneStore && !(error instanceof ProblemError && error.problem.isUnknownRoute)) throw error;
    }
  });
}

export function formatOff({ off }: OffView): string {
  if (off.length === 0) return "no machine is lost, so nothing was confirmed\n";
  const names = shortList(
    off.map(({ name }) => name),
    10,
  );
  return `confirmed as off, until ${off.length === 1 ? "it" : "one of them"} returns: ${names}\n`;
}
