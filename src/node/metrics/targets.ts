/** Prometheus service discovery targets for the fleet's machines and replicas. Pure. */
import { machineHosts } from "../../model/fleet/websocket-address.ts";
import type { NodeId } from "../../model/ids.ts";
import type { MemberRecord } from "../../model/fleet/member.ts";
import { nodeAddress } from "../../model/network/address.ts";
import { scrapePlaceOf, type TargetGroup } from "../../model/usage/scrape-target.ts";
import type { DeploymentView } from "../../model/views.ts";
import { fleetZone } from "../names/name-candidates.ts";
import { isAsleepOrWaking, scrapePort } from "../../model/deployment/sleep.ts";

/** The node that serves the discovery request, and its metrics address. */
export interface Self {
  readonly id: NodeId;
  readonly fleetPrefix: string;
  readonly metricsListen?: string;
}

/**
 * Returns a target for each machine. Dead machines are included, because Prometheus detects an outage by a
 * failed scrape.
 */
export function machineTargets(members: readonly MemberRecord[], self: Self): readonly TargetGroup[] {
  return members.flatMap((member) => {
    if (member.status === "left") return [];
    const { metricsListen, life } = member.meta;
    const isSelf = member.id === self.id;
    // An agent does not gossip its metrics address in its first second. Guess the address during that time.
    // Otherwise every restart and upgrade would briefly remove the node from the targets.
    const isNotYetGossiped = life === undefined;
    const listen = isSelf
      ? self.metricsListen
      : (metricsListen ?? (isNotYetGossiped ? guessMetricsAddress(self) : undefined));
    const target =
      listen === undefined ? undefined : scrapeAddress(listen, hostsOf(member, self.fleetPrefix), isSelf);
    if (target === undefined) return [];
    return { targets: [target], labels: { __meta_muster_kind: "node", ...placeLabels(member.name, member) } };
  });
}

/**
 * Guesses a peer's metrics address from this node's, because machines of a fleet are usually configured
 * alike.
 */
function guessMetricsAddress({ metricsListen }: Self): string | undefined {
  if (metricsListen === undefined) return undefined;
  const { host, port } = split(metricsListen);
  return isLoopback(host) ? undefined : `${host === "0.0.0.0" ? host : "[::]"}:${port}`;
}

/** Returns the address to scrape, or undefined if the scraper cannot reach the listener. */
function scrapeAddress(listen: string, hosts: readonly string[], isSelf: boolean): string | undefined {
  const { host, port } = split(listen);
  // With port 0 the kernel chooses the port, and only the listener knows it.
  if (port === "0") return undefined;
  // A loopback address of another machine is useless: the scraper would connect to the machine that it runs
  // on.
  if (isLoopback(host)) return isSelf || hosts.every(isLoopback) ? listen : undefined;
  if (host !== "[::]" && host !== "0.0.0.0") return listen;
  const found = hosts.find((one) => host === "[::]" || !one.startsWith("["));
  return found === undefined ? undefined : `${found}:${port}`;
}

/**
 * Returns a target for each replica. A crashed replica stays listed, so that its scrapes fail. A replica that
 * is starting, stopping, asleep or waking is omitted.
 */
export function replicaTargets(
  { namespace, name, spec: { template, sleep }, replicas }: DeploymentView,
  members: ReadonlyMap<NodeId, MemberRecord>,
  fleetPrefix: string,
): readonly TargetGroup[] {
  const place = scrapePlaceOf(template);
  if (place?.ok !== true) return [];
  // A scrape of the metrics port itself would keep the replica awake.
  const port = sleep === undefined ? place.value.port : scrapePort;
  const awake = replicas.filter((one) => !isAsleepOrWaking(one));
  return awake.flatMap(({ replica, node, nodeName, phase, ipv4, address }) => {
    if (phase !== "running" && phase !== "backoff") return [];
    const member = members.get(node);
    const host =
      template.networkMode === "host" ? member && hostsOf(member, fleetPrefix)[0] : (ipv4 ?? `[${address}]`);
    if (host === undefined) return [];
    const labels = {
      __metrics_path__: place.value.path,
      __meta_muster_kind: "replica",
      __meta_muster_namespace: namespace,
      __meta_muster_deployment: name,
      __meta_muster_replica: `${replica}`,
      // The address to scrape if the deployment has an `allow` list. Such a deployment admits a client only
      // after the client has resolved the deployment's name.
      __meta_muster_address_by_name: `${replica}.${name}.${namespace}.${fleetZone}:${port}`,
      ...placeLabels(nodeName, member),
    };
    return { targets: [`${host}:${port}`], labels };
  });
}

function placeLabels(name: string, member: MemberRecord | undefined): TargetGroup["labels"] {
  return { __meta_muster_node: name, __meta_muster_zone: member?.meta.zone ?? "" };
}

function hostsOf({ id, addresses, meta }: MemberRecord, fleetPrefix: string): readonly string[] {
  // Only the overlay network reaches an outbound-only node.
  if (meta.relays !== undefined) return [`[${nodeAddress(fleetPrefix, id, "machine")}]`];
  return machineHosts(addresses).map((host) => (host.includes(":") ? `[${host}]` : host));
}

/** Splits `host:port`. An IPv6 host keeps its brackets. */
function split(address: string): { readonly host: string; readonly port: string } {
  const at = address.lastIndexOf(":");
  return { host: address.slice(0, at), port: address.slice(at + 1) };
}

function isLoopback(host: string): boolean {
  return /^(127(\.\d+){3}|\[::1\]|localhost)$/i.test(host);
}
