/** The connections that a machine's firewall must admit on its input hook. */
import { isIP } from "node:net";
import { machineHosts } from "../../model/fleet/websocket-address.ts";
import { copyPorts } from "../../model/network/copy-ports.ts";
import type { AgentFacts, NeededPort } from "../machine-facts.ts";

/** The settings that decide which ports the agent needs. Listen addresses have the form `host:port`. */
export interface Listeners {
  readonly listen: string;
  readonly encryption?: "auto" | "on" | "off";
  readonly metricsListen?: string;
  readonly webSocket?: {
    readonly isOnly: boolean;
    readonly listen: string;
    readonly url: string | undefined;
  };
}

export function neededPorts(
  { listen, encryption, metricsListen, webSocket }: Listeners,
  tunnels: { readonly plain: number; readonly encrypted: number | undefined },
  agent: AgentFacts,
): readonly NeededPort[] {
  const agentPort = webSocket?.isOnly === true ? undefined : externalPort(listen);
  // The user decides who may reach the listener behind a reverse proxy.
  const webSocketPort = webSocket?.url === undefined ? externalPort(webSocket?.listen) : undefined;
  // A node outside the overlay serves no DNS, so its replicas may query the machine's resolver.
  const dnsPort = agent.network !== undefined && agent.network.block === undefined ? 53 : undefined;
  const isPlain = encryption === "off" || (agent.network?.plain ?? []).length > 0;
  const own = [
    { protocol: "tcp", port: agentPort, use: "agents" },
    { protocol: "udp", port: agentPort, use: "agents" },
    { protocol: "tcp", port: webSocketPort, use: "agents, WebSocket" },
    { protocol: "udp", port: isPlain ? tunnels.plain : undefined, use: "replicas", isUntracked: true },
    { protocol: "udp", port: tunnels.encrypted, use: "replicas, encrypted" },
    { protocol: "tcp", port: externalPort(metricsListen), use: "metrics", isFromFabric: true },
    { protocol: "tcp", port: dnsPort, use: "DNS", isFromFabric: true },
    { protocol: "udp", port: dnsPort, use: "DNS", isFromFabric: true },
  ] as const;
  return [
    ...own.flatMap(({ port, ...rest }) => (port === undefined ? [] : { port, ...rest })),
    ...copyLinkPorts(agent),
    ...agent.hostPorts.map((port) => ({ ...port, isFromFabric: true })),
  ];
}

/** Other servers use ports in this range too, so it is never opened to all addresses. */
function copyLinkPorts({ network, copyLinks, nodes }: AgentFacts): readonly NeededPort[] {
  const { first: port, last: lastPort } = copyPorts;
  const range = { protocol: "tcp", port, lastPort, use: "volume copies" } as const;
  const hasFailed = copyLinks.some(
    ({ to, usesOverlay, passes }) => to === network?.nodeName && usesOverlay && !passes,
  );
  const sources = nodes
    .filter(({ name, self }) => !self && copyLinks.some(({ to, usesOverlay }) => to === name && !usesOverlay))
    .flatMap(({ addresses }) => machineHosts(addresses))
    .filter((host) => isIP(host) !== 0);
  return [
    { ...range, isFromFabric: true, family: "ip6", hasFailed },
    ...sources.map((source): NeededPort => ({ ...range, source, family: isIP(source) === 6 ? "ip6" : "ip" })),
  ];
}

/** Returns the port of a listen address, unless the address is on loopback. */
function externalPort(address: string | undefined): number | undefined {
  if (address === undefined || /^(127\.|\[::1\]|localhost:)/.test(address)) return undefined;
  return Number(address.slice(address.lastIndexOf(":") + 1));
}
