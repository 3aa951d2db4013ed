/**
 * Generates a container's resolv.conf(5). The nameserver is the node's DNS server. If the node serves no DNS,
 * the container gets the host's nameservers that are reachable from another network namespace.
 */
import { noDomain, type Resolvers } from "../../../../model/deployment/spec.ts";
import type { ContainerSpec } from "../../../../ports/container-runtime.ts";
import { domainsOf, nameserversOf } from "../../../../linux/resolv-conf.ts";
import { replicaGateway } from "../../../../ports/fabric.ts";

const machineFile = "/etc/resolv.conf";
/**
 * Files in which local stub resolvers list their upstream servers: systemd-resolved, NetworkManager and
 * dnsmasq.
 */
const upstreamFiles = [
  "/run/systemd/resolve/resolv.conf",
  "/run/NetworkManager/no-stub-resolv.conf",
  "/run/dnsmasq/resolv.conf",
] as const;

type DnsSpec = Pick<ContainerSpec, "names" | "resolvers" | "machineNamespaces">;

export function isInMachineNetwork({ machineNamespaces = [] }: DnsSpec): boolean {
  return machineNamespaces.includes("network");
}

/**
 * Returns the text of a container's /etc/resolv.conf. `read` returns a host file's text, or undefined if it
 * is missing.
 */
export function resolverFile(read: (path: string) => string | undefined, spec: DnsSpec = {}): string {
  const { names, resolvers = {} } = spec;
  const written = read(machineFile) ?? "";
  const machine = withOverrides(names === undefined ? written : withoutRetryOptions(written), resolvers);
  if (names !== undefined) {
    // List only the node's DNS server. musl queries all nameservers in parallel and accepts the first
    // response, so NXDOMAIN from another server could hide a fleet name.
    const search = ["search", ...names.domains, ...domainsOf(machine)].join(" ");
    return [search, ...linesOf(machine, ["options", "sortlist"]), `nameserver ${names.server}`, ""].join(
      "\n",
    );
  }
  if (resolvers.servers !== undefined) return withServers(machine, resolvers.servers);
  if (isInMachineNetwork(spec)) return withServers(machine, nameserversOf(machine));
  if (reachableServers(machine).length > 0) return withServers(machine, reachableServers(machine));
  // The host lists only a resolver on loopback, which the container cannot reach. Use that resolver's
  // upstream servers.
  for (const path of upstreamFiles) {
    const servers = reachableServers(read(path) ?? "");
    if (servers.length > 0) return withServers(machine, servers);
  }
  // The upstream servers are unknown. Use the node's DNS server, which forwards queries to the host's
  // loopback resolver. If the host has no nameserver, the container gets none either.
  return withServers(machine, nameserversOf(machine).length > 0 ? [replicaGateway.ipv4] : []);
}

/**
 * Removes the host's `timeout` and `attempts` options, which are tuned for querying upstream servers
 * directly. The container queries only the node's DNS server, which needs the resolver library's default
 * timeout to try each upstream server in turn.
 */
function withoutRetryOptions(machine: string): string {
  return machine.replaceAll(/^\s*options\s.*$/gm, (line) =>
    line.replaceAll(/\s+(?:timeout|attempts):\S*/g, ""),
  );
}

/** Replaces the host's search domains and options with the spec's. */
function withOverrides(machine: string, { domains, options }: Resolvers): string {
  const replaced = [...(domains === undefined ? [] : ["search", "domain"]), ...(options ? ["options"] : [])];
  const searched = domains?.filter((domain) => domain !== noDomain) ?? [];
  return [
    ...machine.split("\n").filter((line) => !replaced.includes(line.trim().split(/\s/)[0] ?? "")),
    ...(searched.length === 0 ? [] : [`search ${searched.join(" ")}`]),
    ...(options === undefined ? [] : [`options ${options.join(" ")}`]),
  ].join("\n");
}

/** Returns the nameservers except loopback and link-local ones, which a container cannot reach. */
function reachableServers(text: string): readonly string[] {
  return nameserversOf(text).filter(
    (address) => !/^(127\.|0\.0\.0\.0$|::1?$|::ffff:127\.|fe80:|.*%)/i.test(address),
  );
}

/** Replaces the nameservers, and keeps the domains and options. */
function withServers(text: string, addresses: readonly string[]): string {
  const others = linesOf(text, ["search", "domain", "options", "sortlist"]);
  return [...others, ...addresses.map((address) => `nameserver ${address}`), ""].join("\n");
}

function linesOf(text: string, keywords: readonly string[]): readonly string[] {
  return text
    .split("\n")
    .filter((line) => /\s/.test(line.trim()) && keywords.includes(line.trim().split(/\s/)[0] ?? ""));
}
