import type { CliContext } from "../terminal/console.ts";
import { exitCodes, usageFailure } from "../terminal/failure.ts";
import { flags } from "../terminal/flags.ts";
import { connect, type Program } from "../root.ts";
import { attachConsole, failAsBroken } from "./session-console.ts";
import { replicaTarget } from "../terminal/target.ts";
import { parseVariable } from "../terminal/variables.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";

export function registerExec(program: Program, context: CliContext): void {
  program
    .command("exec")
    .argument("<name>", "[NAMESPACE/]NAME or [NAMESPACE/]NAME/REPLICA")
    .argument("<command...>", "the command to run; options after it are passed to the command")
    .option("-c, --container <name>", "container of the replica (default: the first)")
    .option("-i, --interactive", "pass standard input to the command")
    .option("-t, --tty", "allocate a terminal")
    .option(
      "-e, --env <name=value>",
      "set an environment variable; a name alone passes on its local value; may be repeated",
      flags(parseVariable),
      [],
    )
    .option("-u, --user <user>", "user to run as: uid[:gid] or a name")
    .option("-w, --workdir <dir>", "working directory of the command")
    .action(async (name, args, options, command) => {
      const globalFlags = command.optsWithGlobals();
      const { key, replica } = replicaTarget(name, globalFlags.namespace);
      const choice = omitUndefined({ replica, container: options.container });
      const terminal = options.tty === true ? context.console.terminal : undefined;
      if (options.tty === true && terminal === undefined)
        throw usageFailure("-t needs a terminal for input and output", "omit -t in scripts");
      const session = await connect(globalFlags, context).exec(key, choice, {
        args,
        env: options.env.flat().map(([variable, value]) => `${variable}=${value}`),
        ...(terminal === undefined ? {} : { terminal: terminal.size() }),
        ...omitUndefined({ user: options.user, workingDirectory: options.workdir }),
      });
      const end = await attachConsole(session, context, {
        terminal,
        passesInput: options.interactive === true,
        detachKeys: [],
      }).catch(failAsBroken);
      context.exitCode = end.kind === "ended" ? end.exitCode : exitCodes.interrupted;
    });
}
