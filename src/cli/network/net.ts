import { formatHostPort } from "../../model/network/host-port.ts";
import type { CopyLinkView, NetworkView, NodeNetworkView } from "../../model/network/network-views.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { formatAge } from "../../format/duration.ts";
import {
  formatBlockedCopyLinks,
  formatConnectivityProblems,
  formatNatPaths,
  formatPacketLoss,
} from "../../format/connectivity.ts";
import { formatSymptom } from "../../format/deployment-status.ts";
import { parsePacketPort, showTrace } from "./trace.ts";
import { connect, show, type Program } from "../root.ts";
import { formatMissing } from "../replicas/stats.ts";
import type { CliContext } from "../terminal/console.ts";
import { formatTable } from "../terminal/table.ts";
import { formatPublishedPorts } from "../../format/published-ports.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { allPortsOf } from "../../model/network/published-aliases.ts";

export function registerNet(program: Program, context: CliContext): void {
  const net = program.command("net").helpCommand(false);
  net
    .command("trace")
    .description("trace a packet between replicas or nodes, and show where it is dropped")
    .argument("<from>", "a replica such as web/1 or shop/web/1, or a node")
    .argument("<to>", "a replica, a deployment (all its running replicas), or a node")
    .option(
      "--port <port>",
      "also check that a process listens on this port; write 53/udp for UDP",
      parsePacketPort,
    )
    .action(async (from, to, { port }, command) =>
      showTrace(context, command.optsWithGlobals(), { from, to, ...omitUndefined({ port }) }),
    );
  net.option("--node", "show only the node that serves the request").action(async (options, command) => {
    const flags = command.optsWithGlobals();
    const client = connect(flags, context);
    const view = await client.network(options.node === true ? "node" : "fleet");
    const copyLinks = await client.copyLinks();
    const listed = options.node === true || flags.json === true ? [] : await client.deployments(undefined);
    const ports = listed.filter(isKnown).flatMap(({ spec, replicas }) => {
      const texts = formatPublishedPorts({ ...spec, ports: allPortsOf(spec) }, replicas);
      return texts.length === 0 ? [] : `${deploymentName(spec)} publishes ${texts.join(", ")}\n`;
    });
    await show(context, flags, { ...view, copyLinks }, () => formatNetwork(view, copyLinks) + ports.join(""));
  });
}

function formatNetwork(
  { nodes, unreachable, openNamespaces = [], absentPorts = [] }: NetworkView,
  copyLinks: readonly CopyLinkView[],
): string {
  const table = formatTable(
    ["NODE", "ADDRESS", "REPLICAS", "ROUND TRIP", "PACKETS", "ENCRYPTION", "REPAIRED"],
    nodes.map((node) => [
      node.nodeName,
      node.paths === undefined ? (node.address ?? "") : "outbound-only",
      node.block ?? "",
      node.roundTripMs === undefined ? "" : formatRoundTrip(node.roundTripMs),
      node.mtuBytes === 0 ? "" : `${node.mtuBytes}`,
      node.block === undefined ? "" : node.encryption,
      formatRepairs(node),
    ]),
  );
  const problems = nodes.flatMap(({ nodeName, problems: found }) =>
    found.map((one) => `${nodeName}: ${one}\n`),
  );
  const ports = nodes.flatMap(({ nodeName, heldPorts }) =>
    heldPorts.map(
      ({ namespace, name, holder, ...place }) =>
        `${nodeName}: port ${formatHostPort(place)} is not forwarded to ${namespace}/${name}: it is in use by ${holder}\n`,
    ),
  );
  return [
    table,
    ...nodes.flatMap(formatNatPaths).map((line) => `${line}\n`),
    ...formatConnectivityProblems(nodes).map((line) => `${line}\n`),
    ...formatPacketLoss(nodes).map((line) => `${line}\n`),
    ...problems,
    ...nodes.flatMap(formatFirewall),
    ...formatBlockedCopyLinks(
      copyLinks.filter(({ from, to }) => !unreachable.includes(from) && !unreachable.includes(to)),
    ).map((line) => `${line}; run muster doctor on the receiving machine\n`),
    ...formatUnencrypted(nodes),
    ...ports,
    ...absentPorts.map(
      ({ namespace, name, ...place }) =>
        `${namespace}/${name}: ${formatSymptom({ kind: "port-nowhere", ...place })}\n`,
    ),
    formatOpenNamespaces(openNamespaces),
    formatMissing(unreachable),
  ].join("");
}

function formatFirewall({ nodeName, firewall = [] }: NodeNetworkView): readonly string[] {
  if (firewall.length === 0) return [];
  const what = formatSymptom({
    kind: "firewall",
    nodeName,
    chains: firewall.map(({ chain }) => chain),
    stopsIn: firewall.some(({ stopsIn }) => stopsIn),
    stopsOut: firewall.some(({ stopsOut }) => stopsOut),
  });
  return [`${what}; run muster doctor on that node for the commands that allow the traffic\n`];
}

/**
 * A single open namespace is not reported, because openness only allows traffic between two open namespaces.
 */
function formatOpenNamespaces(namespaces: readonly string[]): string {
  return namespaces.length < 2
    ? ""
    : `open to each other: the namespaces ${namespaces.join(", ")}; muster namespace close NAME closes one\n`;
}

/**
 * Returns the reasons why traffic is unencrypted. A machine that cannot encrypt is reported once, not once
 * per peer.
 */
function formatUnencrypted(nodes: readonly NodeNetworkView[]): readonly string[] {
  const reasons = nodes.flatMap(({ nodeName, block, plain = [] }) =>
    block === undefined ? [] : plain.map((one) => ({ nodeName, ...one })),
  );
  const own = reasons.filter(({ peer }) => peer === undefined);
  const explained = new Set(own.map(({ nodeName }) => nodeName));
  const together = [...Map.groupBy(own, ({ reason }) => reason)].map(
    ([reason, those]) => `${those.map(({ nodeName }) => nodeName).join(", ")}: not encrypted: ${reason}\n`,
  );
  const pairs = reasons
    .filter(({ peer }) => peer !== undefined && !explained.has(peer))
    .map(({ nodeName, peer, reason }) => `${nodeName}: not encrypted to ${peer}: ${reason}\n`);
  return [...together, ...pairs];
}

function formatRoundTrip(milliseconds: number): string {
  return `${milliseconds.toFixed(milliseconds < 10 ? 2 : 0)} ms`;
}

function formatRepairs({ repairs }: NodeNetworkView): string {
  const last = repairs.at(-1);
  return last === undefined
    ? ""
    : `${repairs.length}, last ${formatAge(Date.now() - last.atMs)} ago: ${last.what}`;
}
