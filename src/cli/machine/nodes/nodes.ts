import { Option } from "@commander-js/extra-typings";
import { formatBytes } from "../../../format/bytes.ts";
import { formatCpu } from "../../../format/cpu.ts";
import { shortId } from "../../../model/ids.ts";
import { isOutdated, formatOutdated } from "../../../model/fleet/protocol.ts";
import type { NodeView } from "../../../model/views.ts";
import { withoutControlChars } from "../../../model/sanitize.ts";
import type { CliContext } from "../../terminal/console.ts";
import { connect, show, type Program } from "../../root.ts";
import { formatTable } from "../../terminal/table.ts";
import { formatRelays } from "../../../format/relays.ts";
import { formatNodeRuntimes } from "../../../format/runtimes.ts";
import { formatOutages } from "../../../format/outages.ts";
import { afterOption, limitOption, noteNextPage, pageFrom } from "../../terminal/page-flags.ts";
import { outdatedFleetProblem } from "../../../client/queries/outdated-fleet.ts";
import { requireComplete } from "../../../model/fleet/listing.ts";
import { memberStatuses } from "../../../model/fleet/member.ts";
import { formatNodeStatus } from "../../../format/node-status.ts";
import { formatNodeWarning } from "../../../format/resource-warnings.ts";

export function registerNodes(program: Program, context: CliContext): void {
  program
    .command("nodes")
    .addOption(
      new Option("--status <status>", "list only the nodes with this status").choices(memberStatuses),
    )
    .option("--dismiss-conflict <name>", "end the warnings about a conflict of NAMESPACE/NAME")
    .addOption(limitOption())
    .addOption(afterOption())
    .action(async ({ status, dismissConflict: name, ...options }, command) => {
      const flags = command.optsWithGlobals();
      if (name !== undefined) {
        const done = await connect(flags, context).dismissConflict(name);
        return show(
          context,
          flags,
          done,
          () => `conflict of ${name} dismissed; its warning ends within 10 s\n`,
        );
      }
      const { nodes, ...page } = await connect(flags, context).listNodes({
        ...pageFrom(options),
        ...(status && { status }),
      });
      await show(context, flags, nodes, formatNodes);
      await noteNextPage(context, page);
      for (const note of upgradeNotes(nodes))
        await context.console.writeError(withoutControlChars(`note: ${note}\n`));
      for (const { what, next } of flags.json === true ? [] : nodes.flatMap(warningsOf))
        await context.console.writeError(
          withoutControlChars(`warning: ${[what, next].filter(Boolean).join("; ")}\n`),
        );
      requireComplete(page);
    });
}

export function formatLabels(labels: NodeView["labels"]): string {
  return Object.entries(labels)
    .map(([key, value]) => `${key}=${value}`)
    .join(",");
}

function needsUpgrade({ status, protocol }: NodeView): boolean {
  return status === "dead" && protocol !== undefined && isOutdated(protocol);
}

function upgradeNotes(nodes: readonly NodeView[]): readonly string[] {
  const problem = outdatedFleetProblem(nodes);
  if (problem !== undefined) return [`${problem.message}: ${problem.next}`];
  return nodes.filter(needsUpgrade).map(({ name }) => formatOutdated(name));
}

function warningsOf({ name, warnings = [] }: NodeView) {
  return warnings.map((one) => formatNodeWarning(name, one));
}

function formatDisk({ free, capacity }: NodeView): string {
  if (capacity.diskBytes === undefined) return "";
  return `${formatBytes(free.diskBytes ?? 0)} of ${formatBytes(capacity.diskBytes)}`;
}

function formatNodes(nodes: readonly NodeView[]): string {
  const areTainted = nodes.some(({ taints }) => taints !== undefined);
  const hasRuntimes = nodes.some(({ runtimes }) => runtimes !== undefined);
  const hasDisk = nodes.some(({ capacity }) => capacity.diskBytes !== undefined);
  const hasOutages = nodes.some(({ outages }) => outages !== undefined);
  const hasWarnings = nodes.some(({ warnings }) => warnings !== undefined);
  return formatTable(
    [
      ...["NAME", "ID", "STATUS", "ADDRESS", "CPU FREE", "MEMORY FREE", "ZONE", "LABELS"],
      ...(areTainted ? ["TAINTS"] : []),
      "VERSION",
      ...(hasRuntimes ? ["RUNTIMES"] : []),
      ...(hasDisk ? ["DISK FREE"] : []),
      ...(hasOutages ? ["OUTAGES"] : []),
      ...(hasWarnings ? ["WARNINGS"] : []),
    ],
    nodes.map((node) => [
      node.self ? `${node.name} *` : node.name,
      shortId(node.id),
      needsUpgrade(node) ? "outdated" : formatNodeStatus(node),
      node.addresses[0] ?? formatRelays(node),
      `${formatCpu(node.free.cpuMillis)} of ${formatCpu(node.capacity.cpuMillis)}`,
      `${formatBytes(node.free.memoryBytes)} of ${formatBytes(node.capacity.memoryBytes)}`,
      node.zone ?? "",
      formatLabels(node.labels),
      ...(areTainted ? [(node.taints ?? []).join(",")] : []),
      node.version,
      ...(hasRuntimes ? [formatNodeRuntimes(node)] : []),
      ...(hasDisk ? [formatDisk(node)] : []),
      ...(hasOutages ? [formatOutages(node, Date.now())] : []),
      ...(hasWarnings ? [[...new Set(warningsOf(node).map(({ brief }) => brief))].join(", ")] : []),
    ]),
  );
}
