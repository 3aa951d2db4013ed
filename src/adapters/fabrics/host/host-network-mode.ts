/**
 * Forwarding for replicas with host networking. Such a replica has an ordinary endpoint with its own
 * addresses, and the endpoint's network namespace forwards all incoming traffic to the host. DNS, probes,
 * services and isolation rules need no special case.
 *
 * Forwarded traffic is masqueraded so that replies return through the endpoint. The host therefore sees the
 * endpoint's address as the client. The replica's DNS queries also pass through the endpoint, and the node's
 * DNS server identifies the replica by that address.
 */
import { replicaGateway } from "../../../ports/fabric.ts";
import { vethIpv4 } from "./fabric-table.ts";
import { replaceRulesScript } from "./nft-table.ts";
import { vethAddresses } from "./kernel-names.ts";

/**
 * Sysctls set in the namespace before it has a link. The order matters, because enabling forwarding resets
 * the other settings.
 */
export const forwardingSysctls: readonly (readonly [string, string])[] = [
  ["ipv4/ip_forward", "1"],
  ["ipv6/conf/all/forwarding", "1"],
  ["ipv4/conf/all/send_redirects", "0"],
  ["ipv4/conf/default/send_redirects", "0"],
];

const nameServerPort = 53;

/**
 * Returns the `nft` script for the endpoint's namespace. `key` identifies the agent on this machine
 * (`HostFabricOptions.key`).
 */
export function hostNetworkRules(key: string): string {
  const arrived = "fib daddr type local meta l4proto { tcp, udp }";
  return replaceRulesScript("muster", [
    "chain arriving { type nat hook prerouting priority dstnat; policy accept;",
    // A DNS query from the host-networked replica arrives with the gateway address as its source, like all
    // packets from the host. Forward it to the node's DNS server.
    `ip saddr ${replicaGateway.ipv4} meta l4proto { tcp, udp } th dport ${nameServerPort} dnat ip to ${replicaGateway.ipv4}`,
    `meta nfproto ipv4 ${arrived} dnat ip to ${vethIpv4.machine}`,
    `meta nfproto ipv6 ${arrived} dnat ip6 to ${vethAddresses(key).machine}`,
    "}",
    "chain leaving { type nat hook postrouting priority srcnat; policy accept;",
    "ct status dnat masquerade",
    "}",
    "chain said { type filter hook output priority filter; policy accept;",
    // Forwarded packets leave on the link they arrived on. The kernel would send ICMP redirects, which tell
    // the sender to bypass this network namespace.
    "icmpv6 type nd-redirect drop",
    "}",
  ]);
}
