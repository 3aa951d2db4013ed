/**
 * One node's namespace isolation policy, as nftables set elements. Addresses and packet marks are hexadecimal
 * strings of the bytes that the kernel stores.
 */
import { isCaller, portsAllowedTo } from "../../../../model/network/reach.ts";
import type { DeploymentName } from "../../../../model/ids.ts";
import type { OverlayService } from "../../../../ports/overlay.ts";
import { ipv4Bytes, ipv6Bytes } from "../../../../linux/network/addresses.ts";
import { allowedMark } from "./sender-mark.ts";
import { allRuleSets, markOfNamespace, namespaceOf, openSenders, ruleSets } from "./rule-table.ts";
import { PortLists } from "./port-lists.ts";

/** A replica of this node. */
export interface LocalReplica {
  readonly deployment: DeploymentName;
  /**
   * A second deployment whose identity this replica has for outgoing connections. The replica may reach
   * everything that deployment may reach.
   */
  readonly countsAs?: DeploymentName | undefined;
  readonly ipv6: string;
  /** A replica has two addresses if it started before its node had a block. */
  readonly ipv4: readonly string[];
}

/** Elements by set, then by key. Values are empty in sets that are not maps. */
export type RuleElements = ReadonlyMap<string, ReadonlyMap<string, string>>;

export function ruleElements(wanted: {
  readonly guests: readonly LocalReplica[];
  readonly openNamespaces: readonly string[];
  readonly privateDeployments: ReadonlySet<DeploymentName>;
  readonly services: Iterable<OverlayService>;
}): RuleElements {
  const { guests, privateDeployments, services } = wanted;
  const openNamespaces = new Set(wanted.openNamespaces);
  const elements = new Map<string, Map<string, string>>(allRuleSets.map((set) => [set, new Map()]));
  const put = (set: string, key: string, value = ""): void => void elements.get(set)?.set(key, value);
  for (const namespace of openNamespaces) put(openSenders, hexMark(namespace));
  for (const replica of guests) {
    const namespace = namespaceOf(replica.deployment);
    const mark = hexMark(namespace);
    const isPrivate = privateDeployments.has(replica.deployment);
    for (const { address, version } of addressesOf(replica)) {
      put(ruleSets.sender[version], address, mark);
      put(ruleSets.guarded[version], address);
      put(ruleSets.reached[version], hexMark(namespace, allowedMark) + address);
      if (!isPrivate) put(ruleSets.reached[version], mark + address);
      if (!isPrivate && openNamespaces.has(namespace)) put(ruleSets.open[version], address);
    }
  }
  const lists = new PortLists();
  for (const service of services)
    for (const { set, key, value } of allowedElements(
      service,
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
  guests: readonly LocalReplica[],
  isPrivate: boolean,
  lists: PortLists,
): Iterable<{ readonly set: string; readonly key: string; readonly value: string }> {
  if (!isPrivate && allow.length + allowPorts.length === 0) return;
  const callers = guests.flatMap((guest) => {
    const names = [guest.deployment, guest.countsAs ?? guest.deployment];
    const hasAllPorts = names.some((one) => isCaller(allow, one) || (isPrivate && one === name));
    const ports = hasAllPorts ? undefined : portsAllowedTo(allowPorts, names);
    if (ports?.length === 0) return [];
    const list = ports && lists.add(ports);
    return addressesOf(guest).map((address) => ({ ...address, list }));
  });
  if (callers.length === 0) return;
  const value = hexMark(namespaceOf(name), allowedMark);
  const targets = [...replicas, ...draining, ...unready].flatMap((one) =>
    addressesOf({ ...one, ipv4: [one.ipv4] }),
  );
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

function addressesOf({ ipv4, ipv6 }: Pick<LocalReplica, "ipv4" | "ipv6">): readonly Address[] {
  return [
    ...ipv4.map((address) => ({ address: ipv4Bytes(address).toString("hex"), version: 0 as const })),
    { address: ipv6Bytes(ipv6).toString("hex"), version: 1 },
  ];
}

/** Marks are in host byte order, unlike addresses. */
function hexMark(namespace: string, more = 0): string {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32LE(markOfNamespace(namespace) | more);
  return bytes.toString("hex");
}
