import type { NameView } from "../../model/network/network-views.ts";
import { formatAliasMap, formatAllowedPorts } from "../../model/network/reach.ts";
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
    ...(view.members?.flatMap((member) => [
      ["alias", `${formatAliasMap(member.alias)} of ${member.name}`] as const,
      ...callerFacts(view, member),
    ]) ?? callerFacts(view, view)),
    ["source", sourceOf(view)],
  ]);
  const table = formatTable(
    ["REPLICA", "NODE", "IPV4", "IPV6"],
    (view.members ?? [view]).flatMap(({ name, replicas }) =>
      replicas.map(({ replica, nodeName, ipv4, ipv6 }) => [
        view.members === undefined ? `${replica}` : `${name}/${replica}`,
        nodeName,
        ipv4,
        ipv6,
      ]),
    ),
  );
  return `${facts}\n${table}`;
}

function callerFacts(
  { from, namespace }: NameView,
  { name, callers, callerPorts = [] }: Pick<NameView, "name" | "callers" | "callerPorts">,
): readonly (readonly [string, string])[] {
  if (callers === undefined) return [];
  const all = [...callers, ...callerPorts.map(formatAllowedPorts)];
  const text =
    all.length > 0
      ? `only ${all.join(", ")} from that namespace`
      : `nothing from the namespace ${from}; add \`allow: [${from}/*]\` to ${namespace}/${name} to allow it`;
  return [["allows", text]];
}

function sourceOf({ group, index, isFresh }: NameView): string {
  const cohort = `cohort ${group} at index ${index}`;
  return isFresh ? cohort : `${cohort}, which is currently not responding`;
}
