/** `muster node add`: the command's options. The implementation is loaded only when the command runs. */
import { ok } from "../../../../model/outcome.ts";
import type { CliContext } from "../../../terminal/console.ts";
import { flags } from "../../../terminal/flags.ts";
import type { NodeCommand } from "../node-command.ts";

export function registerAdd(node: NodeCommand, context: CliContext): void {
  node
    .command("add")
    .description("install Muster on machines over ssh, and join them to the fleet")
    .usage("[options] <host...> [-- flags of muster up]")
    .argument("<host...>", "[USER@]HOST[:PORT], or an ssh alias; the user must be root or have sudo")
    .option("--new-fleet", "create a fleet on the first host, and make it the current context")
    .option("--context-name <name>", "with --new-fleet: the name of the new context (default: fleet)")
    .option(
      "--binary <file>",
      "muster binary to install instead of this one; may be repeated, once for each architecture",
      flags((path) => ok(path)),
      [],
    )
    .option("--install-packages", "install missing programs with the machine's package manager")
    .action(async (words, _options, command) => {
      const { addNodes } = await import("./add-nodes.ts");
      await addNodes(words, command.optsWithGlobals(), context);
    });
}
