/** The global flag `--lost-are-off`, which confirms that the lost machines are off before the command runs. */
import type { OffView } from "../api/fleet.ts";
import type { MusterClient } from "../client/muster-client.ts";
import { hasCode, ProblemError } from "../model/problems/problem.ts";
import { withoutControlChars } from "../model/sanitize.ts";
import { shortList } from "../model/short-list.ts";
import { connect, type Program } from "./root.ts";
import type { CliContext } from "./terminal/console.ts";
import { usageFailure } from "./terminal/failure.ts";

export function prepareConfirmation(program: Program, context: CliContext): void {
  program.hook("preAction", async (_program, command) => {
    const flags = program.opts();
    const isRecovery = command.name() === "recover";
    // Without a name, `muster recover` confirms by itself, and prints the result as its output.
    if (flags.lostAreOff !== true || (isRecovery && command.args.length === 0)) return;
    const { dryRun, showConfig }: Record<string, unknown> = command.opts();
    if (command.name() === "plan" || dryRun === true || showConfig === true)
      throw usageFailure(
        "this command changes nothing, so it does not accept --lost-are-off",
        "omit the flag, or first run muster recover --lost-are-off",
      );
    try {
      for (const line of linesOf(await confirmOff(connect(flags, context))))
        await context.console.writeError(withoutControlChars(`note: ${line}\n`));
    } catch (error) {
      // An editor may still vouch for the voters of one store, and an older agent refuses no change.
      const isForOneStore = isRecovery && command.parent?.name() === "store" && hasCode(error, "forbidden");
      if (!isForOneStore && !(error instanceof ProblemError && error.problem.isUnknownRoute)) throw error;
    }
  });
}

/** A caller without the operator role needs one confirmation, not that role. */
export async function confirmOff(client: MusterClient): Promise<OffView> {
  try {
    return await client.confirmOff();
  } catch (error) {
    if (!hasCode(error, "forbidden")) throw error;
    throw new ProblemError({
      code: "forbidden",
      message: "only an operator can confirm that the lost machines are off",
      next: "ask an operator to run muster recover --lost-are-off, then continue without the flag",
    });
  }
}

export function formatOff(view: OffView): string {
  return `${linesOf(view).join("\n") || "no machine is lost, so nothing was confirmed"}\n`;
}

function linesOf({ off, stopped }: OffView): readonly string[] {
  const names = shortList(
    off.map(({ name }) => name),
    10,
  );
  const confirmed = `confirmed as off, until ${off.length === 1 ? "it" : "one of them"} returns: ${names}`;
  return [
    ...(off.length === 0 ? [] : [confirmed, "start a confirmed machine only where it can reach this one"]),
    ...stopped.map(
      (name) =>
        `not confirmed: the agent of ${name} was stopped, and left its containers running; start that agent, or power the machine off and run muster node forget ${name}`,
    ),
  ];
}
