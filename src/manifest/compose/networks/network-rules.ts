/** Validates the network options of a Compose project. */
import { expectFlag, expectKeys, expectMap, expectText } from "../files/expect.ts";
import { checkAddresses } from "./fixed-addresses.ts";
import { sectionKeys } from "../files/section-keys.ts";
import type { Project } from "../files/project.ts";
import type { Report } from "../files/report.ts";
import { noteIgnoredLabels } from "../services/ignored-labels.ts";
import { memberOf, type Tree } from "../files/tree.ts";

const membershipKeys = [
  ...["aliases", "driver_opts", "gw_priority", "interface_name", "ipv4_address", "ipv6_address"],
  ...["link_local_ips", "mac_address", "priority"],
];

/** Rejects network settings that Muster cannot reproduce. */
export function checkNetworks({ tree, services }: Project, report: Report): void {
  const declared = memberOf(tree, "networks");
  const inUse = new Set<string>();
  for (const { value } of services.values()) {
    const members = expectKeys(memberOf(value, "networks"), "networks", report);
    if (members.size === 0) inUse.add("default");
    for (const [network, entry] of members) {
      if (network !== "default" && memberOf(declared, network) === undefined)
        report.refuse(entry.key, `there is no network ${network}: define it in the top-level networks`);
      checkMembership(entry.value, report);
      inUse.add(network);
    }
  }
  for (const [name, { value }] of expectKeys(declared, "networks", report))
    if (inUse.has(name)) checkNetwork(value, report);
  checkAddresses({ tree, services }, report);
}

function checkNetwork(network: Tree, report: Report): void {
  const map = expectMap(network, sectionKeys.networks, report);
  const refuse = (key: string, message: string): void => {
    const entry = map?.entries.get(key);
    if (entry !== undefined) report.refuse(entry.key, message);
  };
  const driver = expectText(memberOf(map, "driver"), "a driver", report)?.value ?? "bridge";
  if (driver !== "bridge" && driver !== "overlay")
    refuse("driver", "this network driver is not supported: remove driver, or see muster up --cni-network");
  refuse("driver_opts", "network options are not supported: remove driver_opts");
  noteIgnoredLabels(map, report);
  for (const key of ["enable_ipv4", "enable_ipv6"]) {
    const flag = memberOf(map, key);
    if (flag !== undefined && expectFlag(flag, report) === false)
      report.note(flag.at, "ignored: replicas always have both an IPv4 and an IPv6 address");
  }
  const ipam = memberOf(memberOf(map, "ipam"), "driver");
  if (ipam?.kind === "text" && ipam.value !== "default")
    report.note(ipam.at, "the IPAM driver is ignored: Muster assigns replica addresses");
}

function checkMembership(member: Tree, report: Report): void {
  const map = expectMap(member, membershipKeys, report);
  for (const [key, { key: at }] of map?.entries ?? [])
    if (membershipKeys.includes(key) && !/^(aliases|priority|gw_priority|ipv[46]_address)$/.test(key))
      report.refuse(at, `Muster assigns replica addresses: remove ${key}, and use service names`);
}
