/** `muster node upgrade`: the command's options. The implementation is loaded only when the command runs. */
import { parseDuration } from "../../../../manifest/values/quantity.ts";
import { ok } from "../../../../model/outcome.ts";
import type { CliContext } from "../../../terminal/console.ts";
import { flag, flags } from "../../../terminal/flags.ts";
import type { NodeCommand } from "../node-command.ts";

const timeoutMsDefault = 600_000;

export function registerUpgrade(node: NodeCommand, context: CliContext): void {
  const paths = flags((path) => ok(path));
  node
    .command("upgrade")
    .description("upgrade machines over ssh, one at a time, and roll back a machine that fails")
    .argument("<host...>", "[USER@]HOST[:PORT], or an ssh alias; the user must be root or have sudo")
    .option(
      "--binary <file>",
      "muster binary to install instead of this one; may be repeated, once for each architecture",
      paths,
      [],
    )
    .option("--package <file>", "Debian package to install", paths, [])
    .option("--reboot", "also reboot each machine")
    .option("--force", "continue even if a restart costs a quorum")
    .option(
      "--timeout <duration>",
      "how long to wait for each reboot and health check",
      flag(parseDuration),
      timeoutMsDefault,
    )
    .action(async (words, _options, command) => {
      const { upgradeNodes } = await import("./upgrade-nodes.ts");
      await upgradeNodes(words, command.optsWithGlobals(), context);
    });
}
