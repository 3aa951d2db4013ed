/**
 * Parsers for the values of `dns`, following resolv.conf(5). An error is worded to follow the value, as in
 * "is not a domain".
 */
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import { noDomain } from "../../model/deployment/spec.ts";
import { parseAddress } from "./fields.ts";

const domainLengthMax = 253;
const domainPattern = /^[a-z0-9_](?:[a-z0-9_-]*[a-z0-9_])?(?:\.[a-z0-9_](?:[a-z0-9_-]*[a-z0-9_])?)*$/;

export function isLoopback(address: string): boolean {
  return /^127\.|^::1$|^::ffff:7f/.test(address);
}

export function parseResolver(text: string): Outcome<string, string> {
  const address = parseAddress(text);
  return address.ok && isLoopback(address.value)
    ? refused(
        "is a loopback address, which would reach the node and not the container, because the node forwards DNS queries: use another address",
      )
    : address;
}

export function parseDomain(written: string): Outcome<string, string> {
  if (written === noDomain) return ok(written);
  const domain = written.toLowerCase().replace(/\.$/, "");
  return domain.length <= domainLengthMax && domainPattern.test(domain)
    ? ok(domain)
    : refused("is not a domain such as example.com");
}

export function parseResolverOption(text: string): Outcome<string, string> {
  return /^[a-z][a-z0-9-]{0,31}(?::\d{1,5})?$/.test(text)
    ? ok(text)
    : refused("is not an option of resolv.conf such as ndots:2");
}
