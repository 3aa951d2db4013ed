/**
 * Gathers the network facts for `muster doctor`. Changes nothing on the machine, because test interfaces are
 * created in a temporary network namespace.
 */
import { gatherFirewall } from "./firewall/gather-firewall.ts";
import { neededPorts, type Listeners } from "./firewall/needed-ports.ts";
import type { AgentFacts, MachineFacts, PortUse, ProgramResult } from "./machine-facts.ts";
import { findProgram, tryProgram } from "./try-program.ts";

export interface NetworkOptions {
  readonly dataDirectory: string;
  readonly listeners: Listeners;
  readonly agent: AgentFacts;
}

export type NetworkFacts = Pick<
  MachineFacts,
  | "packetFilter"
  | "filterModulesLacking"
  | "vethPair"
  | "vxlan"
  | "wireguard"
  | "tunnel"
  | "closedPorts"
  | "firewall"
  | "unroutedPackets"
  | "blockingChains"
>;

/** Samples of the agent's nftables rules, keyed by the kernel module that each needs. */
const filterParts: Readonly<Record<string, string>> = {
  nft_fib_inet: "type filter hook prerouting priority raw; fib saddr . iif oif missing drop",
  nft_nat:
    "type nat hook prerouting priority dstnat; meta nfproto ipv4 meta l4proto tcp dnat ip to 10.0.0.1:80",
  nft_masq: "type nat hook postrouting priority srcnat; masquerade",
  nft_ct: "type filter hook prerouting priority raw; udp dport 7441 notrack",
  nft_numgen: "type filter hook prerouting priority raw; meta mark set numgen random mod 2",
  nft_socket: "type filter hook prerouting priority raw; socket wildcard { 0, 1 } accept",
  nft_reject_inet: "type filter hook forward priority filter; meta l4proto tcp reject with tcp reset",
};

/** Rules like the agent's, for `nft --check`: the kernel validates the rules but does not install them. */
const rulesToCheck = `table inet muster-doctor {
map publish { type inet_proto . inet_service : ipv4_addr . inet_service; }
chain inbound { type nat hook prerouting priority dstnat; policy accept;
fib daddr type local meta nfproto ipv4 meta l4proto tcp dnat ip addr . port to meta l4proto . th dport map @publish
}
${Object.entries(filterParts)
  .map(([name, rule]) => chainOf(name, rule))
  .join("\n")}
}
`;

export async function gatherNetwork({
  dataDirectory,
  listeners,
  agent,
}: NetworkOptions): Promise<NetworkFacts> {
  const isRoot = process.getuid?.() === 0;
  const { tunnelPortsOf, blockingFirewallChains } = await import("../node/compose.ts");
  const tunnelPorts = tunnelPortsOf(dataDirectory);
  const [packetFilter, vethPair, vxlan, wireguard, uses, conflictingInterfaces] = await Promise.all([
    isRoot ? tryProgram(["nft", "--check", "--file", "-"], rulesToCheck) : undefined,
    isRoot ? tryLink("veth") : undefined,
    isRoot ? tryLink("vxlan", "id", "1", "dstport", `${tunnelPorts.plain}`) : undefined,
    isRoot ? tryLink("wireguard") : undefined,
    findPortUses(tunnelPorts.plain),
    findConflictingVxlans(tunnelPorts.plain),
  ]);
  const isFilterOk = packetFilter === undefined || packetFilter.exitCode === 0;
  // Without kernel support, the agent may still encrypt with wireguard-go.
  const mayEncrypt = wireguard?.exitCode === 0 || findProgram("wireguard-go") !== undefined;
  const tunnels = { ...tunnelPorts, encrypted: mayEncrypt ? tunnelPorts.encrypted : undefined };
  const blockingChains = isRoot ? stoppingChains(blockingFirewallChains) : [];
  return {
    packetFilter,
    filterModulesLacking: isFilterOk ? [] : await missingModules(),
    vethPair,
    vxlan,
    wireguard,
    tunnel: {
      port: tunnelPorts.plain,
      uses: uses.filter(({ protocol }) => protocol === "udp"),
      conflictingInterfaces,
    },
    blockingChains,
    ...(await gatherFirewall(neededPorts(listeners, tunnels, agent), blockingChains)),
  };
}

function chainOf(name: string, rule: string): string {
  return `chain ${name} { ${rule.replace("; ", "; policy accept;\n")}\n}`;
}

/**
 * Returns the missing kernel modules. Tests each rule separately, because the kernel's error does not name
 * the module.
 */
async function missingModules(): Promise<readonly string[]> {
  const results = await Promise.all(
    Object.entries(filterParts).map(async ([name, rule]) => {
      const table = `table inet muster-doctor {\n${chainOf(name, rule)}\n}\n`;
      const result = await tryProgram(["nft", "--check", "--file", "-"], table);
      return result?.exitCode === 0 ? [] : [name];
    }),
  );
  const lacking = results.flat();
  // If every rule fails, the cause is not one of the modules in `filterParts`.
  return lacking.length === Object.keys(filterParts).length ? [] : lacking;
}

/**
 * Returns the firewall chains that block forwarded replica traffic, using the agent's own detection (`find`).
 * Returns an empty list if the kernel has no nftables, which another check reports.
 */
function stoppingChains(find: () => readonly string[]): readonly string[] {
  try {
    return find();
  } catch {
    return [];
  }
}

async function tryLink(type: string, ...options: readonly string[]): Promise<ProgramResult | undefined> {
  const ip = findProgram("ip");
  if (ip === undefined) return undefined;
  return tryProgram(["unshare", "--net", ip, "link", "add", "name", "doctor0", "type", type, ...options]);
}

/**
 * Returns other software's VXLAN devices that prevent Muster from using the UDP port. Devices can share a
 * port only if they use the same header format, and Muster's devices use the group policy (GBP) extension.
 */
async function findConflictingVxlans(port: number): Promise<readonly string[]> {
  const listed = await tryProgram(["ip", "-json", "-details", "link", "show", "type", "vxlan"]);
  return listed?.exitCode === 0 ? parseConflictingVxlans(listed.out, port) : [];
}

/** Parses the output of `ip -json -details link show type vxlan`. */
export function parseConflictingVxlans(text: string, port: number): readonly string[] {
  const links: unknown = text.trim() === "" ? [] : JSON.parse(text);
  if (!Array.isArray(links)) return [];
  return links.flatMap((link: unknown) => {
    const { ifname, linkinfo } = Object(link);
    const data = Object(Object(linkinfo).info_data);
    const isAlone = data.gbp !== true || data.external === true;
    return data.port === port && isAlone ? [String(ifname)] : [];
  });
}

export async function findPortUses(port: number): Promise<readonly PortUse[]> {
  const listed = await tryProgram(["ss", "-Hltunp", "sport", "=", `:${port}`]);
  return listed === undefined ? [] : parsePortUses(listed.out);
}

/** Parses the output of `ss -Hltunp`. */
export function parsePortUses(table: string): readonly PortUse[] {
  const uses: PortUse[] = [];
  for (const line of table.split("\n")) {
    const protocol = line.split(/\s+/)[0];
    if (protocol !== "tcp" && protocol !== "udp") continue;
    const holders = [...line.matchAll(/\("([^"]*)",pid=(\d+)/g)].map(([, name = "", pid]) => ({
      name,
      pid: Number(pid),
    }));
    uses.push({ protocol, holders });
  }
  return uses;
}
