/**
 * Messages about overlay connectivity: which nodes cannot reach each other, in which direction, and how to
 * fix it.
 */
import { copyPorts } from "../model/network/copy-ports.ts";
import type { CopyLinkView, NodeNetworkView, UnresponsivePeerView } from "../model/network/network-views.ts";
import { shortList } from "../model/short-list.ts";

const namedMax = 5;

interface Pair {
  readonly names: readonly [string, string];
  readonly ports: readonly number[];
}

/**
 * Returns one line per problem. Takes the status of all nodes, because the blocked direction between two
 * nodes can only be determined by comparing the status of both.
 */
export function formatConnectivityProblems(
  nodes: readonly Pick<NodeNetworkView, "node" | "nodeName" | "silent" | "problems" | "paths">[],
): readonly string[] {
  const byNode = new Map(nodes.map((one) => [one.node, one]));
  const closed = new Map<string, { readonly peer: UnresponsivePeerView; readonly senders: string[] }>();
  const unclear = new Map<string, Pair>();
  const throughNat = new Map<string, string>();
  for (const { node, nodeName, silent = [], paths } of nodes)
    for (const peer of silent) {
      const other = byNode.get(peer.node);
      const back = other?.silent?.find((one) => one.node === node);
      // Skip a peer that is not in the overlay network: that peer reports the reason in its own `problems`.
      if (back === undefined && (other?.problems.length ?? 0) > 0) continue;
      if (paths !== undefined || peer.address === "") {
        // Prefer the report of the outbound-only side, which knows the port that must be open.
        const key = [node, peer.node].toSorted().join(" ");
        if (paths !== undefined || !throughNat.has(key))
          throughNat.set(key, formatNatProblem(nodeName, peer));
      } else if (peer.isHeard) {
        const key = `${peer.node} ${peer.port}`;
        const known = closed.get(key) ?? { peer, senders: [] };
        known.senders.push(nodeName);
        closed.set(key, known);
      } else if (back?.isHeard !== true) {
        const key = [node, peer.node].toSorted().join(" ");
        const ports = [...new Set([peer.port, back?.port ?? peer.port])];
        if (!unclear.has(key)) unclear.set(key, { names: [nodeName, peer.nodeName], ports });
      }
    }
  return [
    ...[...closed.values()].map(({ peer: { nodeName, address, port }, senders }) =>
      [
        `no route to ${nodeName} from ${listed(senders)}: its UDP port ${port} is blocked for inbound packets.`,
        `Open that port on ${nodeName} (${address}); run muster doctor there to find the rule`,
      ].join(" "),
    ),
    ...groupByNode([...unclear.values()]).map(
      ({ name, others, ports }) =>
        `no route to ${name} from ${listed(others)}: no reply. Open UDP port ${ports.join(" and ")} on both sides, and in any firewall between them`,
    ),
    ...throughNat.values(),
  ];
}

/** Returns one line for each machine or single link that loses packets. Each link is measured from both ends. */
export function formatPacketLoss(
  nodes: readonly Pick<NodeNetworkView, "nodeName" | "lossyLinks">[],
): readonly string[] {
  const reports = nodes.flatMap(({ nodeName: from, lossyLinks = [] }) =>
    lossyLinks.map((link) => ({ ...link, names: [from, link.nodeName].toSorted() })),
  );
  const links = new Map(
    reports.map(({ names: [a = "", b = ""] }): [string, Pair] => [`${a} ${b}`, { names: [a, b], ports: [] }]),
  );
  return groupByNode([...links.values()]).map(({ name, others }) => {
    const own = reports.filter(
      ({ names }) => names.includes(name) && names.some((one) => others.includes(one)),
    );
    const percent = Math.round(own.reduce((sum, one) => sum + one.percent, 0) / own.length);
    const avoided = own.some(({ isAvoided }) => isAvoided)
      ? "; connections avoid this path where another replica is ready"
      : "";
    return `packet loss between ${name} and ${listed(others)}: ${percent}% of recent pings got no reply${avoided}`;
  });
}

/** Returns one line for each node that a test connection for replicated volumes did not reach. */
export function formatBlockedCopyLinks(links: readonly CopyLinkView[]): readonly string[] {
  const blocked = links.filter(({ passes }) => !passes);
  return [...Map.groupBy(blocked, ({ to }) => to)].map(
    ([to, failed]) =>
      `${to} cannot receive volume copies from ${listed(failed.map(({ from }) => from).toSorted())}: TCP ports ${copyPorts.first} to ${copyPorts.last} are blocked`,
  );
}

function formatNatProblem(from: string, { nodeName, address, port }: UnresponsivePeerView): string {
  const needs =
    address === ""
      ? `outbound UDP from ${nodeName} to the WireGuard port of the reachable machines`
      : `an open UDP port ${port} on ${nodeName} (${address})`;
  return `no route to ${nodeName} from ${from}: no reply. A path through NAT needs WireGuard on both machines, and ${needs}`;
}

/** Returns one line with the paths of an outbound-only node, or nothing if the node has no such paths. */
export function formatNatPaths({
  nodeName,
  paths = [],
}: Pick<NodeNetworkView, "nodeName" | "paths">): readonly string[] {
  const groups = Map.groupBy(paths, ({ kind, relayName }) =>
    relayName === undefined ? kind : `through ${relayName}`,
  );
  const parts = [...groups].map(
    ([how, peers]) => `${how} to ${peers.map((peer) => peer.nodeName).join(", ")}`,
  );
  return parts.length === 0 ? [] : [`paths from ${nodeName}: ${parts.join("; ")}`];
}

/** Groups the pairs around the nodes that appear most often, so that an isolated node is named once. */
function groupByNode(pairs: readonly Pair[]): readonly {
  readonly name: string;
  readonly others: readonly string[];
  readonly ports: readonly number[];
}[] {
  const counts = new Map<string, number>();
  for (const name of pairs.flatMap(({ names }) => names)) counts.set(name, (counts.get(name) ?? 0) + 1);
  const [center] = [...counts].toSorted(([a, x], [b, y]) => y - x || (a < b ? 1 : -1))[0] ?? [];
  if (center === undefined) return [];
  const around = pairs.filter(({ names }) => names.includes(center));
  const others = around.map(({ names: [a, b] }) => (a === center ? b : a)).toSorted();
  const ports = [...new Set(around.flatMap((pair) => pair.ports))].toSorted((a, b) => a - b);
  return [
    { name: center, others, ports },
    ...groupByNode(pairs.filter(({ names }) => !names.includes(center))),
  ];
}

export function listed(names: readonly string[]): string {
  return shortList(names, namedMax);
}
