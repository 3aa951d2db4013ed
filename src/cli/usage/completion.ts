import { Argument } from "@commander-js/extra-typings";
import { AgentUnreachable } from "../../client/failures.ts";
import { completionScript, shells } from "./completion-scripts.ts";
import { completionTree } from "./completion-tree.ts";
import type { CliContext } from "../terminal/console.ts";
import { connect, type Program } from "../root.ts";
import { shownName } from "../../format/volume-names.ts";

export function registerCompletion(program: Program, context: CliContext): void {
  program
    .command("completion")
    .addArgument(
      new Argument(
        "<shell>",
        'the shell to print the script for; "names" instead prints the deployment names, which the scripts use',
      ).choices([...shells, "names"] as const),
    )
    .action(async (shell, _options, command) => {
      if (shell !== "names") {
        await context.console.write(completionScript(shell, completionTree(program)));
        return;
      }
      const flags = command.optsWithGlobals();
      const names = await connect(flags, context)
        .deployments(undefined)
        .then(
          (views) =>
            views.map(({ namespace, name }) =>
              namespace === flags.namespace ? shownName(name) : `${namespace}/${shownName(name)}`,
            ),
          // Print nothing if the agent is unreachable, because an error message would disturb the shell's
          // prompt during completion.
          (error: unknown) => {
            if (error instanceof AgentUnreachable) return [];
            throw error;
          },
        );
      await context.console.write(names.map((name) => `${name}\n`).join(""));
    });
}
