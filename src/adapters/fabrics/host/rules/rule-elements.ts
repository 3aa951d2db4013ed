/**
 * One node's namespace isolation policy, as nftables set elements. Addresses and packet marks are hexadecimal
 * strings of the bytes that the kernel stores.
 */
import { isCaller, portsAllowedTo } from "../../../../model/network/reach.ts";
import type { DeploymentName } from "../../../../model/ids.ts";
import type { OverlayService } from "../../../../ports/overlay.ts";
import { addressHex } from "../../../../linux/network/addresses.ts";
import type { EndpointRecord } from "../endpoints/endpoint-records.ts";
import { allowedMark, senderMark } from "./sender-mark.ts";
import { allRuleSets, namespaceOf, openSenders, ruleSets } from "./rule-table.ts";
import { PortLists } from "./port-lists.ts";

export type LocalReplica = Pick<EndpointRecord, "owner" | "countsAs" | "ipv4" | "ipv6" | "fleetIpv4">;

export type NetworkIdOf = (namespace: string) => number | undefined;

/** Elements by set, then by key. Values are empty in sets that are not maps. */
export type RuleElements = ReadonlyMap<string, Map<string, string>>;

export function ruleElements(wanted: {
  readonly guests: readonly LocalReplica[];
  readonly networkIdOf: NetworkIdOf;
  readonly openNamespaces: readonly string[];
  readonly privateDeployments: ReadonlySet<DeploymentName>;
  /** The services that are private or have an `allow` list. */
  readonly services: Iterable<OverlayService>;
}): RuleElements {
  const { networkIdOf, privateDeployments, services } = wanted;
  const guests = wanted.guests.map(guestOf);
  const openNamespaces = new Set(wanted.openNamespaces);
  const elements = new Map<string, Map<string, string>>(allRuleSets.map((set) => [set, new Map()]));
  const put = (set: string, key: string, value = ""): void => void elements.get(set)?.set(key, value);
  for (const id of wanted.openNamespaces.map(networkIdOf))
    if (id !== undefined) put(openSenders, hexMark(id));
  for (const replica of guests) {
    const namespace = namespaceOf(replica.deployment);
    const id = networkIdOf(namespace);
    // No replica accepts the ID 0. Without the flag, the tunnel would deliver such a packet as unmarked.
    const mark = hexMark(id ?? allowedMark);
    const isPrivate = privateDeployments.has(replica.deployment);
    for (const { address, version } of replica.addresses) {
      put(ruleSets.sender[version], address, mark);
      put(ruleSets.guarded[version], address);
      if (id === undefined) continue;
      put(ruleSets.reached[version], hexMark(id | allowedMark) + address);
      if (!isPrivate) put(ruleSets.reached[version], mark + address);
      if (!isPrivate && openNamespaces.has(namespace)) put(ruleSets.open[version], address);
    }
  }
  const lists = new PortLists();
  for (const service of services)
    for (const { set, key, value } of allowedElements(
      service,
      networkIdOf(namespaceOf(service.name)),
      guests,
      privateDeployments.has(service.name),
      lists,
    ))
      put(set, key, value);
  for (const { set, key } of lists.elements) put(set, key);
  return elements;
}

/** Yields the elements that let local replicas connect to a service that allows them. */
function* allowedElements(
  { name, allow = [], allowPorts = [], replicas, draining = [], unready = [] }: OverlayService,
  networkId: number | undefined,
  guests: readonly Guest[],
  isPrivate: boolean,
  lists: PortLists,
): Iterable<{ readonly set: string; readonly key: string; readonly value: string }> {
  const callers = guests.flatMap((guest) => {
    const names = [guest.deployment, guest.countsAs ?? guest.deployment];
    const hasAllPorts = names.some((one) => isCaller(allow, one) || (isPrivate && one === name));
    const ports = hasAllPorts ? undefined : portsAllowedTo(allowPorts, names);
    if (ports?.length === 0) return [];
    const list = ports && lists.add(ports);
    return guest.addresses.map((address) => ({ ...address, list }));
  });
  if (callers.length === 0 || networkId === undefined) return;
  const value = hexMark(networkId | allowedMark);
  const targets = [...replicas, ...draining, ...unready].flatMap(addressesOf);
  for (const { address, version, list } of callers)
    for (const target of targets.filter((one) => one.version === version)) {
      const key = address + target.address;
      yield { set: (list === undefined ? ruleSets.allowed : ruleSets.limited)[version], key, value };
      if (list !== undefined) yield { set: ruleSets.portList[version], key, value: list };
    }
}

interface Address {
  readonly address: string;
  /** Index into the pairs of set names: 0 for IPv4, 1 for IPv6. */
  readonly version: 0 | 1;
}

interface Guest {
  readonly deployment: DeploymentName;
  /** A second deployment. The replica may reach everything that this deployment may reach. */
  readonly countsAs: DeploymentName | undefined;
  readonly addresses: readonly Address[];
}

function guestOf(replica: LocalReplica): Guest {
  const { owner, countsAs } = replica;
  return { deployment: owner.split(",")[0] ?? owner, countsAs, addresses: addressesOf(replica) };
}

function addressesOf({ ipv4, ipv6, fleetIpv4 = ipv4 }: Omit<LocalReplica, "owner">): readonly Address[] {
  return [...new Set([ipv4, fleetIpv4, ipv6])].map((address) => ({
    address: addressHex(address),
    version: address === ipv6 ? 1 : 0,
  }));
}

/** Marks are in host byte order, unlike addresses. */
function hexMark(bits: number): string {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32LE(senderMark | bits);
  return bytes.toString("hex");
}
