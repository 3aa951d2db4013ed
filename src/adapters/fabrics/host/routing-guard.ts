/**
 * IP forwarding for replicas, on a machine that must not become a router. If Muster enables forwarding for an IP
 * version, it first adds an nftables table that drops everything but the traffic of replicas and local containers.
 *
 * The table and the list of guarded versions belong to the network namespace, so all its agents share them.
 */
import { NetlinkSocket, findAttribute, netlinkType } from "../../../linux/network/netlink.ts";
import { openNetworkCalls } from "../../../linux/network/network-syscalls.ts";
import { listAddresses } from "../../../linux/network/routing.ts";
import { interfacePrefix, tablePrefix } from "./kernel-names.ts";
import { linkAttribute, linkHeader } from "./kernel/links.ts";
import { PacketFilter } from "./kernel/packet-filter.ts";
import {
  disableForwarding,
  enableForwarding,
  isForwardingOn,
  readSysctl,
  writeSysctl,
} from "./kernel/sysctls.ts";
import { dropTable, replaceRulesScript, runNft } from "./nft-table.ts";

const table = `${tablePrefix}routing`;
const versions = [4, 6] as const;
/** Holds the guarded versions as digits. The kernel ignores this sysctl, and `nft flush ruleset` does not reset it. */
const marker = "ipv4/conf/lo/tag";
/** The bridges of programs that would enable forwarding themselves, and so must not depend on the start order. */
const bridgePrefixes = ["docker", "br-", "podman", "cni", "nerdctl", "virbr", "lxcbr", "lxdbr", "incusbr"];
/** The host's end of a container's veth pair, as Docker and the CNI plugins name it. */
const containerPort = /^veth[\da-f]{7,8}$/;
const agentLink = new RegExp(`^${interfacePrefix}[\\da-f]{8}$`);

interface HostLink {
  readonly index: number;
  readonly name: string;
  readonly isForContainers: boolean;
}

export class RoutingGuard {
  readonly #machine: NetlinkSocket;
  readonly #filter: PacketFilter;
  readonly #mayRoute: boolean;
  #links: readonly HostLink[] | undefined;
  /** The script that this agent last applied. */
  #applied: string | undefined;

  constructor(machine: NetlinkSocket, filter: PacketFilter, routing: "on" | "off" = "off") {
    this.#machine = machine;
    this.#filter = filter;
    this.#mayRoute = routing === "on";
  }

  get isActive(): boolean {
    return !this.#mayRoute && versions.some(isMarked);
  }

  /** Enables forwarding behind the guard, and returns a description of each change. Calls must not overlap. */
  async enable(haveLinksChanged = true): Promise<readonly string[]> {
    if (haveLinksChanged) this.#links = undefined;
    // Another agent sets the marker before the sysctls, so they are read in the opposite order.
    const off = versions.filter((version) => !isForwardingOn(version));
    const guarded = versions.filter((version) => off.includes(version) || isMarked(version));
    const repairs = await this.#apply(guarded);
    if (off.length > 0) writeSysctl(marker, guarded.join(""));
    return [...repairs, ...off.flatMap(enableForwarding).map((one) => `the machine's setting ${one}`)];
  }

  /** Disables the forwarding that Muster enabled, unless containers or an agent may still use it. */
  async release(): Promise<void> {
    const marked = versions.filter(isMarked);
    if (marked.length === 0) return;
    const links = (this.#links = hostLinks(this.#machine));
    const isUsed = (version: 4 | 6): boolean =>
      links.some(({ name }) => agentLink.test(name)) ||
      listAddresses(this.#machine).some(
        ({ address, link }) =>
          (version === 4 ? !address.includes(":") : /^(?!fe80).*:/.test(address)) &&
          links.some(({ index, isForContainers }) => index === link && isForContainers),
      );
    const kept = marked.filter((version) => this.#mayRoute || isUsed(version));
    for (const version of marked) if (!kept.includes(version)) disableForwarding(version);
    if (kept.length < marked.length) writeSysctl(marker, kept.join("") || "0");
    await this.#apply(kept);
  }

  async #apply(guarded: readonly (4 | 6)[]): Promise<readonly string[]> {
    const isWanted = guarded.length > 0 && !this.#mayRoute;
    const script = isWanted
      ? guardRules(guarded, (this.#links ??= hostLinks(this.#machine)))
      : dropTable(table);
    const isSame = script === this.#applied;
    // The table is deleted only once, so an agent with `routing: off` on the same machine prevails.
    if (isSame && (!isWanted || this.#filter.hasRules(table))) return [];
    if (isWanted || this.#filter.hasTable(table)) await runNft(script);
    this.#applied = script;
    return isSame ? [`the table ${table} was gone`] : [];
  }
}

/** The entry point of `muster internal-forward`, which runs before Docker starts. */
export async function forwardMain(): Promise<number> {
  const libc = openNetworkCalls();
  // If forwarding is on, an agent or the administrator has already decided.
  if (!isForwardingOn(4)) await new RoutingGuard(new NetlinkSocket(libc), new PacketFilter(libc)).enable();
  return 0;
}

function isMarked(version: 4 | 6): boolean {
  return ["46", `${version}`].includes(readSysctl(marker));
}

/**
 * Returns the table's script. Containers may connect out, and are reached only through DNAT. Other packets are
 * dropped, as without forwarding. A reject would fail the clients that still send a floating IP's packets here, and
 * the first connections from a bridge that the agent has not seen yet.
 */
function guardRules(guarded: readonly (4 | 6)[], links: readonly HostLink[]): string {
  const others = links.filter(({ name, isForContainers }) => name.startsWith("br-") && !isForContainers);
  const match = (side: string, name: string): string =>
    [`${side} "${name}"`, ...others.map((other) => `${side} != "${other.name}"`)].join(" ");
  // The prefixes also cover bridges that appear while no agent runs.
  const named = links.filter(({ name, isForContainers }) => isForContainers && !hasBridgePrefix(name));
  const allowed = [...bridgePrefixes.map((prefix) => `${prefix}*`), ...named.map(({ name }) => name)];
  const chain = [
    // The late priority keeps the packets that another firewall drops out of the counter, which `doctor` reads.
    "chain forward { type filter hook forward priority 100; policy accept;",
    "ct state established,related accept",
    ...["iifname", "oifname"].map((side) => `${side} "${interfacePrefix}*" accept`),
    ...(guarded.length === 1 ? [`meta nfproto != ipv${guarded[0]} accept`] : []),
    ...allowed.flatMap((name) => [
      `${match("iifname", name)} accept`,
      `${match("oifname", name)} ct status dnat accept`,
    ]),
    // With br_netfilter, bridged packets pass this hook. nftables can compare two interfaces only through a set.
    "add @same { iifname . iifname }",
    'iifname . oifname @same meta iifkind "bridge" accept',
    // Packets for a floating IP that has moved away are not counted.
    "iifname . oifname @same meta iiftype ether drop",
    "counter drop; }",
  ];
  return replaceRulesScript(table, chain, ["set TABLE same { type ifname . ifname; flags dynamic; }"]);
}

function hasBridgePrefix(name: string): boolean {
  return bridgePrefixes.some((prefix) => name.startsWith(prefix));
}

/** Lists the links that can route, which excludes the ports of bridges. */
function hostLinks(machine: NetlinkSocket): readonly HostLink[] {
  const all = machine.list("list links", netlinkType.getLink, linkHeader()).map((message) => {
    const field = (type: number): Buffer | undefined => findAttribute(message, 32, type);
    return {
      index: message.readInt32LE(20),
      // nft has no escapes, so a wildcard replaces the rest of a name with unusual characters.
      name: String(field(linkAttribute.name)?.subarray(0, -1)).replace(/[^\w.-].*/s, "*"),
      master: field(linkAttribute.master)?.readUInt32LE(0),
      isBridge: field(linkAttribute.info)?.includes("bridge\0") === true,
    };
  });
  const ports = Map.groupBy(all, ({ master }) => master);
  return (ports.get(undefined) ?? []).map(({ index, name, isBridge }) => {
    const isCustomBridge =
      isBridge &&
      (ports.get(index)?.every((port) => containerPort.test(port.name)) ?? name.startsWith("br-"));
    // Administrators also give names such as `br-lan` to their own bridges.
    const isKnown = name.startsWith("br-") ? /^br-[\da-f]{12}$/.test(name) : hasBridgePrefix(name);
    return { index, name, isForContainers: isKnown || isCustomBridge || containerPort.test(name) };
  });
}
