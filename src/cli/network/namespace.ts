/** `muster namespace ...`: manages network isolation between namespaces, and their quotas. */
import { formatSpan } from "../../format/duration.ts";
import type { NamespaceChange, NamespaceView } from "../../model/network/network-views.ts";
import { resourceWords } from "../../format/quota-words.ts";
import { quotaResources } from "../../model/quota/quota.ts";
import { parseAskedName } from "../terminal/target.ts";
import { connect, show, type Program } from "../root.ts";
import type { CliContext } from "../terminal/console.ts";
import { flag } from "../terminal/flags.ts";
import { formatTable } from "../terminal/table.ts";
import { registerQuota, shareWords } from "./quota.ts";

export function registerNamespace(program: Program, context: CliContext): void {
  const namespace = program.command("namespace").helpCommand(false);
  namespace
    .command("ls")
    .description("list the namespaces, which of them are open to each other, and their quotas")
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
  registerQuota(namespace, context);
}

function formatNamespaces(namespaces: readonly NamespaceView[]): string {
  const shown = namespaces.some(({ quota }) => quota !== undefined) ? quotaResources : [];
  return formatTable(
    ["NAMESPACE", "STATUS", "DEPLOYMENTS", ...shown.map((resource) => resourceWords[resource].toUpperCase())],
    namespaces.map((view) => [
      view.name,
      view.isOpen ? "open" : "closed",
      `${view.deployments}`,
      ...shown.map((resource) => shareWords(view, resource) ?? "-"),
    ]),
  );
}

function changeWords({ name, isOpen, changed, withinMs }: NamespaceChange): string {
  const state = isOpen ? "open" : "closed";
  return changed
    ? `${name}: ${state}, for new connections to any machine within ${formatSpan(withinMs)}\n`
    : `${name}: ${state} already\n`;
}
