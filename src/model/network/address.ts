/**
 * IPv6 addresses, which are computed and never allocated. A fleet has a /32 inside fd00::/8. A deployment has
 * the /96 formed by that prefix and the first 64 bits of its id. A replica's address ends in its slot number
 * plus one. An address is therefore known before the replica runs, and is the same on every node.
 *
 * A deployment's highest address is its service address, which routes to any of its replicas. A node's
 * address is the fleet prefix, 16 fixed bits, and 80 bits of the node's id. Ids are hashes, so a node's
 * address is extremely unlikely to fall into a deployment's /96.
 */
import { assert, defined } from "../assert.ts";
import { idPattern, type DeploymentId, type NodeId } from "../ids.ts";
import { formatIpv4, parseIpv4Range } from "./ipv4-range.ts";

/**
 * Returns the fleet's /32 as eight hex digits: `fd`, then the first six hex digits of the fleet's
 * fingerprint.
 */
export function fleetPrefix(fingerprint: string): string {
  assert(/^[0-9a-f]{6,}$/.test(fingerprint), "a fleet fingerprint is at least six hex digits");
  return `fd${fingerprint.slice(0, 6)}`;
}

/** Returns the fleet's network in CIDR notation, such as `fd12:3456::/32`. */
export function fleetNetwork(prefix: string): string {
  return `${grouped(prefix)}::/32`;
}

/** The IPv6 address of one replica, in full eight-group form without zero compression. */
export function replicaAddress(prefix: string, deployment: DeploymentId, replica: number): string {
  assert(/^fd[0-9a-f]{6}$/.test(prefix), "a fleet prefix is eight hex digits inside fd00::/8");
  assert(idPattern.test(deployment), "a deployment id is 32 hex digits");
  assert(
    Number.isInteger(replica) && replica >= 0 && replica < 0xffff_fffe,
    "a replica is a 32-bit slot number below the service address",
  );
  // Slot 0 is address 1: the all-zero host part is the subnet-router anycast address (RFC 4291, 2.6.1).
  return grouped(prefix + deployment.slice(0, 16) + (replica + 1).toString(16).padStart(8, "0"));
}

/** Returns the IPv6 address that routes to any replica of a deployment. */
export function serviceAddress(prefix: string, deployment: DeploymentId): string {
  return grouped(`${prefix}${deployment.slice(0, 16)}ffffffff`);
}

/**
 * The 16 fixed bits of each of a node's three addresses: the fabric's, the host's as seen from replicas, and
 * the encrypted tunnel's.
 */
const nodeParts = { fabric: "0000", machine: "0001", tunnel: "0002" } as const;

/** The address of a node inside its fleet's /32. */
export function nodeAddress(prefix: string, node: NodeId, part: keyof typeof nodeParts): string {
  return grouped(prefix + nodeParts[part] + node.slice(0, 20));
}

/** Returns the host's IPv4 address, which is the second usable one in the node's block. */
export function machineIpv4(block: string): string {
  return formatIpv4(defined(parseIpv4Range(block), "the range of a block").base + 2);
}

/** Returns the address inside WireGuard at which `relay` forwards packets to an outbound-only node. */
export function addressViaRelay(prefix: string, relay: NodeId, node: NodeId): string {
  return grouped(`${prefix}0003${relay.slice(0, 10)}${node.slice(0, 10)}`);
}

/** Returns the subnet of all addresses that `addressViaRelay` returns for one relay. */
export function relaySubnet(prefix: string, relay: NodeId): string {
  return `${addressViaRelay(prefix, relay, "0".repeat(10))}/88`;
}

function grouped(digits: string): string {
  const groups: string[] = [];
  for (let at = 0; at + 4 <= digits.length; at += 4) {
    let first = at;
    while (first < at + 3 && digits[first] === "0") first += 1;
    groups.push(digits.slice(first, at + 4));
  }
  return groups.join(":");
}
