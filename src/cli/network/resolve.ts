import type { NameView } from "../../model/network/network-views.ts";
import type { Caller } from "../../model/network/reach.ts";
import { connect, show, type Program } from "../root.ts";
import type { CliContext } from "../terminal/console.ts";
import { formatFacts, formatTable } from "../terminal/table.ts";

export function registerResolve(program: Program, context: CliContext): void {
  program
    .command("resolve")
    .argument(
      "<name>",
      "a DNS name as a replica would query it (web, web.shop, 2.web, _5432._tcp.db), or an IP address",
    )
    .action(async (name, _options, command) => {
      const flags = command.optsWithGlobals();
      const view = await connect(flags, context).resolve(name, flags.namespace);
      await show(context, flags, view, formatName);
    });
}

function formatName(view: NameView): string {
  const facts = formatFacts([
    ["answer", view.records.map(({ value }) => value).join(", ") || "nothing"],
    ["refers to", [`${view.namespace}/${view.name}`, ...(view.others ?? [])].join(", ")],
    ["queried in", `the namespace ${view.from}`],
    ...(view.callers === undefined ? [] : [["allows", formatCallers(view, view.callers)] as const]),
    ["source", sourceOf(view)],
  ]);
  const table = formatTable(
    ["REPLICA", "NODE", "IPV4", "IPV6"],
    view.replicas.map(({ replica, nodeName, ipv4, ipv6 }) => [`${replica}`, nodeName, ipv4, ipv6]),
  );
  return `${facts}\n${table}`;
}

function formatCallers({ from, namespace, name }: NameView, callers: readonly Caller[]): string {
  if (callers.length > 0) return `only ${callers.join(", ")} from that namespace`;
  return `nothing from the namespace ${from}; add \`allow: [${from}/*]\` to ${namespace}/${name} to allow it`;
}

function sourceOf({ group, index, isFresh }: NameView): string {
  const cohort = `cohort ${group} at index ${index}`;
  return isFresh ? cohort : `${cohort}, which is currently not responding`;
}
