/** The parameters of the floating-ip add-on. */
import { isIPv4, isIPv6 } from "node:net";
import { floatingAddressFault, type FloatingIp } from "../../model/network/floating-ip.ts";
import { constraintParts } from "../../model/scheduling/constraints.ts";
import type { Parameter, Values } from "../addon.ts";

/** The file that the replica creates once the address is in service. The readiness probe checks for it. */
export const readyFile = "/dev/shm/ready";

export const parameters: readonly Parameter[] = [
  {
    name: "address",
    help: "an unused IPv4 or IPv6 address in the machines' subnet",
    required: true,
    fault: addressFault,
  },
  {
    name: "hook",
    help: "in a cloud: a stopped deployment, NAME or NAMESPACE/NAME, that is run as: assign ADDRESS MACHINE",
    fault: (value) =>
      /^([a-z\d-]+\/)?[a-z\d-]+$/.test(value.trim()) ? undefined : "expected NAME or NAMESPACE/NAME",
  },
  {
    name: "on",
    help: "placement constraints for the machines that may take the address, comma-separated",
    fault: (value) =>
      splitList(value).every((one) => constraintParts(one) !== undefined)
        ? undefined
        : "expected comma-separated constraints, such as zone=a,edge",
  },
];

export function splitList(value: string | undefined): readonly string[] {
  return value?.split(",").map((one) => one.trim()) ?? [];
}

export function floatingIpOf({ address = "", hook }: Values): FloatingIp {
  return { address: canonicalAddress(address) ?? address, ...(hook === undefined ? {} : { routed: true }) };
}

/** Returns undefined unless the text is an IP address. IPv6 may be in brackets. */
export function canonicalAddress(written: string): string | undefined {
  const text = written.trim().replace(/^\[(.*)\]$/, "$1");
  if (isIPv4(text)) return text;
  return isIPv6(text) ? URL.parse(`http://[${text}]`)?.hostname.slice(1, -1) : undefined;
}

function addressFault(value: string): string | undefined {
  if (value.includes(",")) return "expected one address; add each further address with its own --name";
  if (/\/\d+\s*$/.test(value)) return "expected an address without a prefix length such as /24";
  const address = canonicalAddress(value);
  if (address === undefined) return "expected an IP address such as 192.0.2.100 or 2001:db8::100";
  const fault = floatingAddressFault(address);
  return fault === undefined ? undefined : `the value ${fault}`;
}
