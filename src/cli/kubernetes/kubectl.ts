/** `muster kubectl`: serves the Kubernetes API on loopback, until interrupted or for one command. */
import { connect, type Program } from "../root.ts";
import type { CliContext } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";
import { flag } from "../terminal/flags.ts";
import { parsePort } from "../ui.ts";
import { groups } from "../usage/groups.ts";

export const kubectlCommand = {
  name: "kubectl",
  group: groups.others,
  description: "run kubectl or Helm against the fleet, or serve the Kubernetes API",
  register: registerKubectl,
};

function registerKubectl(program: Program, context: CliContext): void {
  program
    .command("kubectl")
    .argument("[command...]", "arguments for kubectl; without any, serve until interrupted")
    .option("--run", "run the command's first word instead of kubectl, such as helm or k9s")
    .option("--kubeconfig <file>", "the kubeconfig to write (default: ~/.local/state/muster/kubeconfig)")
    .option("--port <port>", "the port to listen on (default: any free port)", flag(parsePort))
    .action(async (words, _options, command) => {
      const flags = command.optsWithGlobals();
      if (flags.run === true && words.length === 0)
        throw usageFailure("--run needs a command", "for example, muster kubectl --run helm list");
      if (flags.json === true && words.length > 0)
        throw usageFailure("--json does not apply to another program's output", "add -o json to the command");
      const client = connect(flags, context);
      // An unreachable agent fails the command here, with Muster's own message.
      await client.self();
      const { runWithServer, serveUntilInterrupted } = await import("./serve.ts");
      if (words.length === 0) return serveUntilInterrupted(client, flags, context);
      context.exitCode = await runWithServer(
        flags.run ? words : ["kubectl", ...words],
        client,
        flags,
        context,
      );
    });
}
