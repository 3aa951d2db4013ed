import { formatCaller } from "../../model/permissions/access.ts";
import { connect, show, type Program } from "../root.ts";
import type { CliContext } from "../terminal/console.ts";

export function registerWhoami(program: Program, context: CliContext): void {
  program.command("whoami").action(async (_options, command) => {
    const flags = command.optsWithGlobals();
    await show(
      context,
      flags,
      await connect(flags, context).self(),
      ({ caller: name, deployment, replica = 0, api, node, ...right }) => {
        const program =
          deployment === undefined || api === undefined ? {} : { program: { deployment, replica, api } };
        return `${formatCaller({ name, ...right, ...program })} (connected to ${node})\n`;
      },
    );
  });
}
