import type { CliContext } from "../terminal/console.ts";
import { connect, type Program } from "../root.ts";
import { deploymentTarget } from "../terminal/target.ts";
import { parseDuration } from "../../manifest/values/quantity.ts";
import { flag } from "../terminal/flags.ts";
import { showWrites, waitTimeoutMsDefault } from "./writes.ts";

export function registerRecover(program: Program, context: CliContext): void {
  program
    .command("recover")
    .argument("<name>", "NAME or NAMESPACE/NAME")
    .option(
      "--may-run-twice",
      "also recover an exclusive deployment; a machine that is wrongly considered lost may then run a second copy, and a replicated volume continues from its surviving copy without that machine's later writes",
    )
    .option("--wait", "wait until all replicas are running and ready")
    .option("--timeout <duration>", "how long to wait", flag(parseDuration), waitTimeoutMsDefault)
    .action(async (name, options, command) => {
      const flags = command.optsWithGlobals();
      const client = connect(flags, context);
      const key = deploymentTarget(name, flags.namespace);
      const response = await client.recover(key, options.mayRunTwice === true);
      await showWrites(context, client, [{ kind: "deployment", key, response }], flags);
    });
}
