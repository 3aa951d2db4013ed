import { Argument } from "@commander-js/extra-typings";
import { AgentUnreachable } from "../../client/failures.ts";
import { completionScript, shells } from "./completion-scripts.ts";
import { completionTree } from "./completion-tree.ts";
import type { CliContext } from "../terminal/console.ts";
import { connect, type Program } from "../root.ts";
import { shownName } from "../../format/volume-names.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { withArguments } from "../volumes/snapshots/list.ts";

export function registerCompletion(program: Program, context: CliContext): void {
  program
    .command("completion")
    .addArgument(
      new Argument(
        "<shell>",
        'the shell to print the script for; "names" and "snapshots" instead print the deployments and the snapshots, which the scripts use',
      ).choices([...shells, "names", "snapshots"] as const),
    )
    .action(async (shell, _options, command) => {
      if (shell !== "names" && shell !== "snapshots") {
        await context.console.write(completionScript(shell, completionTree(program)));
        return;
      }
      const flags = command.optsWithGlobals();
      const names = await namesOf(connect(flags, context), shell).catch((error: unknown) => {
        // Print nothing if the agent is unreachable, because an error message would disturb the shell's
        // prompt during completion.
        if (error instanceof AgentUnreachable) return [];
        throw error;
      });
      const prefix = `${flags.namespace}/`;
      await context.console.write(
        names.map((name) => `${name.startsWith(prefix) ? name.slice(prefix.length) : name}\n`).join(""),
      );
    });
}

async function namesOf(client: MusterClient, kind: "names" | "snapshots"): Promise<readonly string[]> {
  if (kind === "snapshots")
    return withArguments((await client.snapshots.list({})).snapshots).map(({ snapshot }) => snapshot);
  return (await client.deployments(undefined)).map(
    ({ namespace, name }) => `${namespace}/${shownName(name)}`,
  );
}
