/** `muster namespace ...`: whose replicas reach each other. */
import type { NamespaceChange, NamespaceView } from "../../../model/network-views.ts";
import { parseAskedName } from "../terminal/target.ts";
import { formatSpan } from "../../manifest/quantity.ts";
import { connect, show, type Program } from "../root.ts";
import type { CliContext } from "../terminal/console.ts";
import { flag } from "../terminal/flags.ts";
import { formatTable } from "../terminal/table.ts";

export function registerNamespace(program: Program, context: CliContext): void {
  const namespace = program.command("namespace").helpCommand(false);
  namespace
    .command("ls")
    .description("list the namespaces, and which of them are open to each other")
    .action(async (_options, command) => {
      const flags = command.optsWithGlobals();
      await show(context, flags, await connect(flags, context).namespaces(), formatNamespaces);
    });
  namespace
    .command("close")
    .description("let other namespaces reach only what its deployments publish, or allow them")
    .argument("<name>", "the namespace", flag(parseAskedName))
    .action(async (name, _options, command) => {
      const flags = command.optsWithGlobals();
      const change = await connect(flags, context).setNamespace(name, false);
      await show(context, flags, change, changeWords);
      if (change.alike !== undefined)
        await context.console.complain(
          `note: ${change.alike.join(", ")} still comes in: packets of the two cannot be told apart, so move one to a namespace of another name\n`,
        );
    });
  namespace
    .command("open")
    .description("let its replicas and those of all other open namespaces reach each other")
    .argument("<name>", "the namespace", flag(parseAskedName))
    .action(async (name, _options, command) => {
      const flags = command.optsWithGlobals();
      await show(context, flags, await connect(flags, context).setNamespace(name, true), changeWords);
    });
}

function formatNamespaces(namespaces: readonly NamespaceView[]): string {
  return formatTable(
    ["NAMESPACE", "STATUS", "DEPLOYMENTS"],
    namespaces.map(({ name, isOpen, deployments }) => [name, isOpen ? "open" : "closed", `${deployments}`]),
  );
}

function changeWords({ name, isOpen, changed, withinMs }: NamespaceChange): string {
  const state = isOpen ? "open" : "closed";
  return changed
    ? `${name}: ${state}, for new connections to any machine within ${formatSpan(withinMs)}\n`
    : `${name}: ${state} already\n`;
}
