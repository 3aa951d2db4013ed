/** `muster namespace ...`: manages network isolation between namespaces, and their quotas. */
import { formatDuration } from "../../format/duration.ts";
import type { NamespaceChange, NamespaceView } from "../../model/network/network-views.ts";
import { resourceNames } from "../../format/quota.ts";
import { parseNameArgument } from "../terminal/target.ts";
import { connect, show, type Program } from "../root.ts";
import type { CliContext } from "../terminal/console.ts";
import { flag } from "../terminal/flags.ts";
import { formatTable } from "../terminal/table.ts";
import { registerQuota, formatUsageOfQuota, shownResources } from "./quota.ts";
import { formatUnconfirmed } from "../../format/unconfirmed.ts";
import { isPattern } from "../../model/permissions/namespace-pattern.ts";
import { quotaCovering, type QuotaResource } from "../../model/quota/quota.ts";

export function registerNamespace(program: Program, context: CliContext): void {
  const namespace = program.command("namespace").helpCommand(false);
  namespace
    .command("ls")
    .description("list namespaces, whether they are open or closed, and their quotas")
    .action(async (_options, command) => {
      const flags = command.optsWithGlobals();
      await show(context, flags, await connect(flags, context).namespacesAndPatterns(), formatNamespaces);
    });
  namespace
    .command("close")
    .description(
      "isolate a namespace: other namespaces can reach only its published ports, and the deployments whose allow field lists them",
    )
    .argument("<name>", "the namespace", flag(parseNameArgument))
    .action(async (name, _options, command) => {
      const flags = command.optsWithGlobals();
      const change = await connect(flags, context).setNamespace(name, false);
      await showChange(context, flags, change);
      if (change.alike !== undefined)
        await context.console.writeError(
          `note: ${change.alike.join(", ")} can still connect, because the names of the two namespaces hash to the same packet tag; move the deployments of one to a namespace with another name\n`,
        );
    });
  namespace
    .command("open")
    .description("allow traffic between this namespace and all other open namespaces")
    .argument("<name>", "the namespace", flag(parseNameArgument))
    .action(async (name, _options, command) => {
      const flags = command.optsWithGlobals();
      await showChange(context, flags, await connect(flags, context).setNamespace(name, true));
    });
  registerQuota(namespace, context);
}

function formatNamespaces(namespaces: readonly NamespaceView[]): string {
  const shown = shownResources(namespaces);
  const hasVolumes = namespaces.some(({ replicatedVolumes }) => replicatedVolumes !== undefined);
  const patterns = namespaces.filter(({ name }) => isPattern(name));
  const formatLimit = (view: NamespaceView, resource: QuotaResource): string => {
    const shared = quotaCovering(patterns, view.name) ?? view;
    if (shared === view) return formatUsageOfQuota(view, resource) ?? "-";
    return shared.quota?.[resource] === undefined ? "-" : `see ${shared.name}`;
  };
  return formatTable(
    [
      "NAMESPACE",
      "STATUS",
      "DEPLOYMENTS",
      ...(hasVolumes ? ["REPLICATED VOLUMES"] : []),
      ...shown.map((resource) => resourceNames[resource].toUpperCase()),
    ],
    namespaces.map((view) => [
      view.name,
      isPattern(view.name) ? "shared quota" : view.isOpen ? "open" : "closed",
      `${view.deployments}`,
      ...(hasVolumes ? [isPattern(view.name) ? "-" : `${view.replicatedVolumes ?? 0}`] : []),
      ...shown.map((resource) => formatLimit(view, resource)),
    ]),
  );
}

async function showChange(
  context: CliContext,
  flags: { readonly json?: true },
  change: NamespaceChange,
): Promise<void> {
  await show(context, flags, change, formatChange);
  for (const note of change.notes ?? []) await context.console.writeError(`note: ${note}\n`);
}

function formatChange({ name, isOpen, changed, withinMs, ...change }: NamespaceChange): string {
  const state = isOpen ? "open" : "closed";
  const unconfirmed = formatUnconfirmed(change);
  if (unconfirmed !== "") return `${name}: ${state}; could not notify ${unconfirmed}\n`;
  return changed
    ? `${name}: ${state}, effective for new connections on all machines within ${formatDuration(withinMs)}\n`
    : `${name}: already ${state}\n`;
}
