/** Validation of the IPv4 address ranges configured for replicas and services. */
import { contains, formatIpv4Range, overlaps, parseIpv4Range } from "../../../model/network/ipv4-range.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import { blockSize, reservedRanges } from "../../../node/network/blocks/address-blocks.ts";

/**
 * The ranges of RFC 1918, carrier-grade NAT (RFC 6598) and benchmarking (RFC 2544). None of them is routed on
 * the internet.
 */
const privateRanges = ["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "198.18.0.0/15"];

export function parseReplicaRange(text: string): Outcome<string, string> {
  const range = parseIpv4Range(text);
  const reserved = reservedRanges.find((one) => range !== undefined && contains(one, range));
  if (reserved !== undefined)
    return refused(`is inside ${formatIpv4Range(reserved)}, which agents reserve for other uses`);
  return parseServiceRange(text);
}

export function parseServiceRange(text: string): Outcome<string, string> {
  const range = parseIpv4Range(text);
  if (range === undefined) return refused("is not a range of IPv4 addresses such as 172.20.0.0/16");
  const exact = formatIpv4Range(range);
  if (exact !== text) return refused(`does not start at its network address; write ${exact}`);
  if (range.size < blockSize) return refused(`has fewer than ${blockSize} addresses; the minimum is a /23`);
  const isPrivate = privateRanges
    .flatMap((one) => parseIpv4Range(one) ?? [])
    .some((one) => contains(one, range));
  return isPrivate
    ? ok(text)
    : refused(`is not inside any of the private ranges ${privateRanges.join(", ")}`);
}

/** Returns why the two ranges conflict, or undefined if they do not. */
export function rangeConflict(replicaRange: string, serviceRange: string): string | undefined {
  const [replicas, services] = [parseIpv4Range(replicaRange), parseIpv4Range(serviceRange)];
  if (replicas === undefined || services === undefined) return undefined;
  // A service range that is smaller than the replica range may overlap it, because replica address blocks are
  // allocated around the service range.
  if (!overlaps(replicas, services) || services.size < replicas.size) return undefined;
  return `serviceRange (${serviceRange}) covers all of replicaRange (${replicaRange})`;
}
