/** Validates the network options of a Compose project. */
import { describe } from "../../validation/check.ts";
import {
  expectFlag,
  expectKeys,
  expectMap,
  expectText,
  expectNamed,
  noteUnknownKeys,
  remarkIgnored,
} from "../files/expect.ts";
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

const dualStack = "replicas always have both an IPv4 and an IPv6 address";
const assigned = "Muster assigns replica addresses";

/** The `driver_opts` that are ignored, each with the reason. Other options may restrict traffic, and are rejected. */
const ignoredOptions: ReadonlyMap<string, string> = new Map([
  [
    "com.docker.network.bridge.name",
    "Muster names its own network devices, so update any firewall rule that uses this name",
  ],
  ["com.docker.network.enable_ipv6", dualStack],
]);

/** Rejects network settings that Muster cannot reproduce. */
export function checkNetworks({ tree, services }: Project, report: Report): void {
  const declared = memberOf(tree, "networks");
  const inUse = new Set<string>();
  for (const { value } of services.values()) {
    const members = expectKeys(memberOf(value, "networks"), "networks", report);
    if (members.size === 0) inUse.add("default");
    for (const [network, entry] of members) {
      if (network !== "default" && memberOf(declared, network) === undefined)
        report.refuse(
          entry.key,
          `there is no network ${describe(network)}: define it in the top-level networks`,
        );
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
  for (const [option, , from] of expectNamed(memberOf(map, "driver_opts"), report)) {
    const why = ignoredOptions.get(option);
    if (why === undefined)
      report.refuse(from.at, `the network option ${describe(option)} is not supported: remove it`);
    else report.note(from.at, `${option} is ignored: ${why}`);
  }
  remarkIgnored(map, ["attachable"], "every deployment in the namespace joins its network", report);
  noteIgnoredLabels(map, report);
  for (const key of ["enable_ipv4", "enable_ipv6"]) {
    const flag = memberOf(map, key);
    if (flag !== undefined && expectFlag(flag, report) === false)
      report.note(flag.at, `ignored: ${dualStack}`);
  }
  checkIpam(memberOf(map, "ipam"), report);
}

/** `checkAddresses` reports a `subnet`. */
function checkIpam(ipam: Tree | undefined, report: Report): void {
  noteUnknownKeys(ipam, ["driver", "config", "options"], report);
  const driver = memberOf(ipam, "driver");
  if (driver?.kind === "text" && driver.value !== "default")
    report.note(driver.at, `the IPAM driver is ignored: ${assigned}`);
  remarkIgnored(ipam, ["options"], assigned, report);
  const ranges = memberOf(ipam, "config");
  const rangeKeys = ["ip_range", "gateway", "aux_addresses"];
  for (const range of ranges?.kind === "list" ? ranges.items : []) {
    noteUnknownKeys(range, ["subnet", ...rangeKeys], report);
    remarkIgnored(range, rangeKeys, assigned, report);
  }
}

function checkMembership(member: Tree, report: Report): void {
  const map = expectMap(member, membershipKeys, report);
  remarkIgnored(map, ["priority", "gw_priority"], "a replica has one network interface", report);
  for (const [key, { key: at }] of map?.entries ?? [])
    if (membershipKeys.includes(key) && !/^(aliases|priority|gw_priority|ipv[46]_address)$/.test(key))
      report.refuse(at, `Muster assigns replica addresses: remove ${key}, and use service names`);
}
