import { mainContainer } from "../../model/deployment/template.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { parseName } from "../../manifest/values/fields.ts";
import type { CliContext } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";
import { flag } from "../terminal/flags.ts";
import { connect, type Program } from "../root.ts";
import { attachConsole, failAsBroken } from "./session-console.ts";
import { replicaTarget } from "../terminal/target.ts";

/** Ctrl-P followed by Ctrl-Q. */
const detachKeys = [16, 17] as const;

export function registerAttach(program: Program, context: CliContext): void {
  program
    .command("attach")
    .argument("<name>", "[NAMESPACE/]NAME or [NAMESPACE/]NAME/REPLICA")
    .option("-c, --container <name>", "container of the replica (default: the first)", flag(parseName))
    .option("--no-stdin", "show output only; do not attach standard input")
    .action(async (name, options, command) => {
      const flags = command.optsWithGlobals();
      const { key, replica } = replicaTarget(name, flags.namespace);
      const client = connect(flags, context);
      const { template } = (await client.inspect(key)).spec;
      const container =
        options.container === undefined
          ? mainContainer(template)
          : template.containers.find((one) => one.name === options.container);
      if (container === undefined)
        throw usageFailure(
          `the deployment ${key.name} has no container ${options.container}`,
          `its containers are ${template.containers.map((one) => one.name).join(", ")}`,
        );
      const terminal = container.terminal === true ? context.console.terminal : undefined;
      const session = await client.attach(
        key,
        { container: container.name, ...omitUndefined({ replica }) },
        terminal?.size(),
      );
      const passesInput = container.stdin === true && options.stdin;
      if (terminal !== undefined && passesInput)
        await context.console.writeError("attached; press control-P control-Q to detach\n");
      const end = await attachConsole(session, context, {
        terminal,
        passesInput,
        detachKeys: terminal === undefined ? [] : detachKeys,
      }).catch(failAsBroken);
      // Detaching or interrupting is not a failure.
      context.exitCode = end.kind === "ended" ? end.exitCode : 0;
    });
}
